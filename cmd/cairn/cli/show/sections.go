package show

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// asidePrintedMax is the maximum number of directories that the summary lists.
const asidePrintedMax = 5

// printSetAside writes the first directories that were set aside, or all of them.
func printSetAside(line func(what, format string, args ...any), s *status.Status, all bool) {
	for i, a := range s.SetAside {
		if i == asidePrintedMax && !all {
			line("set aside", "and %d more; 'cairn status --all' lists them", len(s.SetAside)-i)
			return
		}
		line("set aside", "%s", setAsideText(&a))
	}
}

func setAsideText(a *status.SetAside) string {
	what := map[string]string{
		"corrupt":  "corrupt metadata",
		"restore":  "metadata from before a restore",
		"outdated": "outdated metadata",
		"spare":    "spare metadata",
		"replaced": "files from before a drive was created in that directory",
		"unused":   "files of an unused store",
	}[a.Reason]
	return fmt.Sprintf("%s of %s; to delete: %s", status.Bytes(a.Bytes), cmp.Or(what, "metadata"), a.Command)
}

// printCertificates writes how long the certificates are valid: for each purpose, the one that expires first.
func printCertificates(w io.Writer, s *status.Status) {
	line := ""
	for _, of := range []struct{ kind, name string }{{status.CertificateS3, "S3"}, {status.CertificateNode, "nodes"},
		{status.CertificateAuthority, "authority"}} {
		var first *status.Certificate
		for i, c := range s.Certificates {
			if c.Of == of.kind && (first == nil || c.NotAfter.Before(first.NotAfter)) {
				first = &s.Certificates[i]
			}
		}
		if first != nil {
			line += fmt.Sprintf("   %s %s left", of.name, status.Plural(first.DaysLeft, "day"))
		}
	}
	if line != "" {
		terminal.Fprintf(w, "certificates%s\n", line)
	}
	if s.NewAuthority != "" {
		terminal.Fprintf(w, "new certificate authority   %s\n", s.NewAuthority)
	}
}

// printEncrypting writes the progress of encryption.
func printEncrypting(line func(what, format string, args ...any), s *status.Status) {
	for _, sentence := range s.ClearMetadata {
		line("encrypting", "%s", sentence)
	}
	for i, e := range s.Encrypting {
		if i == encryptingPrinted {
			line("encrypting", "and %d more buckets: 'cairn encrypt status'", len(s.Encrypting)-i)
			return
		}
		if e.Walking || e.Failed > 0 {
			line("encrypting", "%s", e.String())
		}
	}
}

// encryptingPrinted is the maximum number of buckets that status names.
const encryptingPrinted = 5

func printImport(line func(what, format string, args ...any), s *status.Status) {
	i := s.Import
	if i == nil {
		return
	}
	state := fmt.Sprintf("%s; %s (%s) not copied yet", i.Phase, status.Plural(int(i.Left), "version"), status.Bytes(i.LeftBytes))
	if i.Outdated {
		state = "state unknown"
	}
	line("import", "from %s: %s. See 'cairn import status'", i.Endpoint, state)
}

// restSummary returns the line about resting drives, or "" if there are none.
func restSummary(s *status.Status) string {
	var checked []time.Time
	for i := range s.Drives {
		if r := s.Drives[i].Rest; r != nil && r.Resting {
			checked = append(checked, r.Checked)
		}
	}
	if len(checked) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, last checked %s", status.Plural(len(checked), "drive"), status.Moment(slices.MinFunc(checked, time.Time.Compare)))
}

// printRest writes a line for each hard disk.
func printRest(w io.Writer, s *status.Status) {
	disks := slices.DeleteFunc(slices.Clone(s.Drives), func(d status.Drive) bool { return d.Rest == nil })
	if len(disks) == 0 {
		return
	}
	table(w, "RESTING", func(w io.Writer) {
		for _, d := range disks {
			state := "awake"
			if d.Rest.Resting {
				state = "resting, checked " + status.Moment(d.Rest.Checked)
			}
			terminal.Fprintf(w, "  %s\t%s\t%s\t%s\n", short(d.ID), d.Path, state, d.Rest.Obstacle)
		}
	})
}

func printWalks(w io.Writer, s *status.Status) {
	for _, walk := range s.Redundancy.Walks {
		terminal.Fprintf(w, "  running: the %s\n", walk.Progress())
	}
}
