package show

import (
	"fmt"
	"io"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// reportChecked returns the counts that matter to operators. JSON has all of them.
func reportChecked(r *status.Report) string {
	counts := map[string]int64{}
	for _, c := range r.Counts {
		counts[c.What] = c.N
	}
	objects, size := status.Plural(int(counts["objects"]), "object"), status.Bytes(counts["bytes on drives"])
	if versions := counts["noncurrent versions"]; versions > 0 {
		return fmt.Sprintf("%s and %s (%s on drives)", objects, status.Plural(int(versions), "noncurrent version"), size)
	}
	return fmt.Sprintf("%s (%s on drives)", objects, size)
}

// Report writes the report for operators.
func Report(w io.Writer, r *status.Report) {
	found := int(r.Found)
	type version struct{ bucket, key, id string }
	lost := map[version]int{} // the index of one problem that says so
	for i, p := range r.Problems {
		if p.Kind == status.KindLost {
			lost[version{p.Bucket, p.Key, p.Version}] = i
		}
	}
	for i, p := range r.Problems {
		loss, isLost := lost[version{p.Bucket, p.Key, p.Version}]
		repeats := isLost && i != loss && !p.Repaired && (p.Drive != "" || p == r.Problems[loss])
		if repeats || (p.Unchecked && p.Bucket == "" && len(r.NotChecked) > 0) { // that list has it
			found--
			continue
		}
		mark := "PROBLEM"
		if p.Repaired {
			mark = "REPAIRED"
		}
		terminal.Fprintf(w, "%-8s %s\n", mark, p)
	}
	if more := r.Found - int64(len(r.Problems)); more > 0 {
		terminal.Fprintf(w, "PROBLEM  and %d more\n", more)
	}
	for _, n := range r.NotChecked {
		terminal.Fprintf(w, "SKIPPED  %s. %s\n", n.What, n.Why)
	}
	for _, n := range r.Notes {
		terminal.Fprintf(w, "note     %s\n", n)
	}
	if r.OffsiteReadBytes > 0 {
		terminal.Fprintf(w, "note     off-site data was checked from listings, and a sample of %s was read\n", status.Bytes(r.OffsiteReadBytes))
	} else if r.Offsite {
		terminal.Fprintf(w, "note     off-site data was not read, only looked up in listings: --sample N reads some of it\n")
	}
	if len(r.Counts) > 0 {
		terminal.Fprintf(w, "checked  %s in %s\n", reportChecked(r), r.Finished.Sub(r.Started).Round(time.Millisecond))
	}
	terminal.Fprintf(w, "verify   %s\n", reportVerdict(r, found))
}

// reportVerdict returns the result for a number of problems.
func reportVerdict(r *status.Report, found int) string {
	problems := status.Plural(found, "problem")
	if r.Repaired > 0 {
		problems = fmt.Sprintf("%s, %d of them repaired", problems, r.Repaired)
	}
	switch left := status.Plural(len(r.NotChecked), "item"); {
	case len(r.NotChecked) > 0 && found == 0:
		return fmt.Sprintf("incomplete: no damage found, but %s not checked", left)
	case len(r.NotChecked) > 0:
		return fmt.Sprintf("%s, and %s not checked", problems, left)
	case found > 0:
		return problems
	case r.Resumed:
		return fmt.Sprintf("clean as of %s, when the interrupted verification began: run it again to find later damage",
			r.Started.UTC().Format("2006-01-02 15:04 UTC"))
	case r.Importing && r.Offsite:
		return "clean so far: all data on drives is intact, but the import has not copied everything yet"
	case r.Offsite:
		return "clean: the data on drives, metadata and keys are complete, intact and in the right zones, and no object lacks off-site files"
	case r.Importing:
		return "clean so far: all data in this store is intact, but the import has not copied everything yet"
	}
	return "clean: all data, metadata and keys are complete, intact and in the right zones"
}
