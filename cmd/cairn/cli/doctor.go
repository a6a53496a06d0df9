package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/monitoring/doctor"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type doctorCmd struct {
	Flags  adminFlags  `embed:""`
	Node   string      `name:"node" placeholder:"NAME" help:"Examine only this node and its links."`
	Quick  bool        `name:"quick" help:"Cause no load: do not measure drives and network throughput."`
	Size   config.Size `name:"size" default:"64MiB" placeholder:"SIZE" help:"Maximum test data for each drive and link (64MiB; from 4MiB to 4GiB)."`
	Bundle bool        `name:"bundle" help:"Also write a support archive without secrets or names of buckets, objects and users."`
	Output string      `name:"output" short:"o" placeholder:"PATH" help:"File for --bundle (cairn-support-TIME.zip)."`
	JSON   bool        `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (doctorCmd) Help() string {
	return `The store keeps serving. Each drive is under load for up to three seconds, and each link for one. The exit code is 3 if there is a warning.

  cairn doctor
  cairn doctor --quick --bundle`
}

// Run is called by kong.
func (c *doctorCmd) Run(ctx context.Context, d Deps) error {
	if c.Bundle && c.Output == "" {
		c.Output = "cairn-support-" + d.Now().UTC().Format("20060102-150405") + ".zip"
	}
	if err := c.checkFlags(); err != nil {
		return usage(err)
	}
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	var b doctor.Bundle
	if c.Bundle { // before the measurements influence the figures
		if err := collectBundle(ctx, client, &b); err != nil {
			return explain(client, err)
		}
	}
	query := status.DoctorQuery{Node: c.Node, Quick: c.Quick, Bytes: int64(c.Size)}
	if b.Diagnosis, err = admin.Diagnose.Call(ctx, client, query, func(step string) { terminal.Fprintln(d.Stderr, step) }); err != nil {
		return explain(client, err)
	}
	if c.JSON {
		err = printJSON(d.Stdout, b.Diagnosis)
	} else {
		err = printDiagnosis(d.Stdout, &b.Diagnosis)
	}
	if err == nil && c.Bundle {
		err = c.writeBundle(d, &b)
	}
	if err == nil && slices.ContainsFunc(b.Diagnosis.Findings, func(f status.DoctorFinding) bool { return f.Severity == status.Warning }) {
		return &codedError{code: ExitProblems}
	}
	return err
}

func (c *doctorCmd) checkFlags() error {
	switch {
	case c.Size < status.DoctorBytesMin || c.Size > status.DoctorBytesMax:
		return errors.New("--size must be from 4MiB to 4GiB")
	case c.Output == "":
		return nil
	case !c.Bundle:
		return errors.New("--output names the file of a support archive: add --bundle")
	}
	if _, err := os.Lstat(c.Output); err == nil {
		return fmt.Errorf("%s already exists: choose a new file with --output", c.Output)
	}
	if _, err := os.Stat(filepath.Dir(c.Output)); err != nil {
		return fmt.Errorf("cannot use the directory of --output: %w", err)
	}
	return nil
}

func collectBundle(ctx context.Context, client *admin.Client, b *doctor.Bundle) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*statusTimeout)
	defer cancel()
	if b.Status, err = admin.GetStatus.Call(ctx, client, 0); err != nil {
		return err
	}
	if b.Workers, err = admin.ListWorkers.Call(ctx, client, admin.None{}); err != nil {
		return err
	}
	b.Traffic, err = admin.GetTraffic.Call(ctx, client, 24*time.Hour)
	return err
}

func (c *doctorCmd) writeBundle(d Deps, b *doctor.Bundle) error {
	archive, err := b.Zip(d.Now())
	if err == nil {
		err = writeNew(c.Output, archive)
	}
	if err != nil {
		return fmt.Errorf("cannot write the support archive: %w; choose another file with --output", err)
	}
	terminal.Fprintf(d.Stderr, "Wrote %s. It includes the names and addresses of nodes, and the paths of drives.\n", c.Output)
	return nil
}

func printDiagnosis(w io.Writer, d *status.Diagnosis) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(table, "NODE\tVERSION\tSYSTEM\tCPUS\tMEMORY\tFILE LIMIT\n")
	for _, n := range d.Nodes {
		if n.Error == "" {
			terminal.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%d\n", n.Name, n.Version, n.System, n.CPUs, knownBytes(n.MemoryBytes, ""), n.FileLimit)
		}
	}
	terminal.Fprintf(table, "\nDRIVE\tFILE SYSTEM\tWRITE\tREAD\tSYNC\n")
	for _, n := range d.Nodes {
		for _, v := range n.Drives {
			mount := strings.Join(append([]string{cmp.Or(v.Type, "-")}, v.Options...), ",")
			terminal.Fprintf(table, "%s:%s\t%s\t%s\t%s\t%s\n", n.Name, v.Path, mount, knownBytes(v.WriteRate, "/s"), knownBytes(v.ReadRate, "/s"), milliseconds(v.SyncSeconds))
		}
	}
	if slices.ContainsFunc(d.Nodes, func(n status.NodeDiagnosis) bool { return len(n.Links) > 0 }) {
		terminal.Fprintf(table, "\nFROM\tTO\tROUND TRIP\tTHROUGHPUT\tCLOCK OFFSET\n")
	}
	for _, n := range d.Nodes {
		for _, l := range n.Links {
			terminal.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", n.Name, l.To, milliseconds(l.RoundTripSeconds), knownBytes(l.Rate, "/s"), milliseconds(l.ClockSeconds))
		}
	}
	terminal.Fprintln(table)
	for _, f := range d.Findings {
		terminal.Fprintf(table, "%s: %s: %s\n", f.Severity, f.Subject, f.Text)
	}
	if len(d.Findings) == 0 {
		terminal.Fprintln(table, "These checks found nothing unusual. For the health of the data, see 'cairn status'.")
	}
	return table.Flush()
}

func knownBytes(n int64, suffix string) string {
	if n == 0 {
		return "-"
	}
	return status.Bytes(n) + suffix
}

func milliseconds(seconds float64) string {
	if seconds == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f ms", 1000*seconds)
}
