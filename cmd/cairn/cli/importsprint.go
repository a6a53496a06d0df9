package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/server/migration/importer"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// importLinesMax limits each list that is printed for people. JSON has more.
const importLinesMax = 50

// adviceOn says how to finish an import with these problems.
func adviceOn(p *importer.Problems) string {
	text := "Remove the causes of the problems, and repeat 'cairn import finish'."
	if p.ByKind[importer.ProblemDeleted] > 0 {
		text += " To delete the copies of what was deleted in the old store, add --remove-deleted."
	}
	if p.ByKind[importer.ProblemLate] > 0 {
		text += " To import the late changes of the old store, add --merge-late."
	}
	return text + " To finish with what cairn has now, add --accept-problems"
}

func versions(c importer.Count) string {
	return fmt.Sprintf("%s (%s)", count(int(c.Versions), "version"), status.Bytes(c.Bytes))
}

// printRows prints a table with at most importLinesMax rows. omitted is the number of rows that the server has left
// out.
func printRows[T any](w io.Writer, head string, rows []T, omitted int, row func(*T) []any) {
	if len(rows) == 0 {
		return
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(t, "\n  %s\n", terminal.Join(strings.Split(head, "|"), "\t"))
	for i := range min(len(rows), importLinesMax) {
		var cells []string
		for _, cell := range row(&rows[i]) {
			cells = append(cells, fmt.Sprint(cell))
		}
		terminal.Fprintf(t, "  %s\n", terminal.Join(cells, "\t"))
	}
	_ = t.Flush() // see output
	if more := len(rows) - importLinesMax; more > 0 {
		terminal.Fprintf(w, "  and %d more: --json lists %d of them\n", more+omitted, more)
	} else if omitted > 0 {
		terminal.Fprintf(w, "  and %d more\n", omitted)
	}
}

// byKind returns counts such as "user: 3, policy: 1", and their sum.
func byKind[N int | int64](counts map[string]N) (text string, sum int) {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts, sum = append(parts, fmt.Sprintf("%s: %d", kind, counts[kind])), sum+int(counts[kind])
	}
	return strings.Join(parts, ", "), sum
}

func printImportNotes(w io.Writer, n *importer.Notes) {
	if text, sum := byKind(n.Imported); sum > 0 {
		terminal.Fprintf(w, "\nUsers and settings without differences (%s)\n", text)
	}
	if len(n.Others) > 0 {
		fmt.Fprintln(w, "\nUsers and settings to check:")
	}
	printRows(w, "KIND|NAME|OUTCOME|REASON", n.Others, n.Omitted, func(n *importer.Note) []any { return []any{n.Kind, n.Name, n.Outcome, n.Why} })
}

func printImportProblems(w io.Writer, p *importer.Problems) {
	text, sum := byKind(p.ByKind)
	if sum == 0 {
		return
	}
	terminal.Fprintf(w, "\n%s (%s):\n", count(sum, "problem"), text)
	printRows(w, "KIND|OBJECT|VERSION|REASON", p.First, sum-len(p.First), func(p *importer.Problem) []any {
		name := p.Bucket
		if p.Key != "" {
			name = fmt.Sprintf("%s/%q", p.Bucket, p.Key)
		}
		return []any{p.Kind, name, p.VersionID, p.Why}
	})
}

func printOmitted(w io.Writer, sentences string) {
	if sentences != "" {
		terminal.Fprintf(w, "\n%s\n", sentences)
	}
}

// printPublicBuckets names all public buckets, even those for which the table has no room.
func printPublicBuckets(w io.Writer, buckets []importer.BucketPlan) {
	var names []string
	for _, b := range buckets {
		if b.Public {
			names = append(names, b.Name)
		}
	}
	if len(names) > 0 {
		terminal.Fprintf(w, "\nThese buckets will be public, as they are in the old store: %s.\n", strings.Join(names, ", "))
	}
}

func printImportPlan(w io.Writer, p *importer.Plan, writeBack bool) {
	terminal.Fprintf(w, "The import from the old store (%s) includes %s with %s.\n", p.Product, count(len(p.Buckets), "bucket"), versions(p.Total))
	printRows(w, "BUCKET|VERSIONS|SIZE|DELETE MARKERS", p.Buckets, 0, func(b *importer.BucketPlan) []any {
		return []any{b.Name, b.Versions, status.Bytes(b.Bytes), b.Markers}
	})
	printPublicBuckets(w, p.Buckets)
	printImportNotes(w, &p.Notes)
	printImportProblems(w, &p.Problems)
	printOmitted(w, p.LeftOut)
	if writeBack {
		terminal.Fprintf(w, "\nThe import changes nothing in the old store until you run 'cairn import switched', which %s.\n",
			writeBackEffect)
	} else {
		fmt.Fprintln(w, "\nThe import changes nothing in the old store.")
	}
	fmt.Fprintln(w, "\nNothing was changed. To begin, repeat the command with start instead of plan.")
}

// formatCopied describes how much of the listed versions is copied.
func formatCopied(listed, left importer.Count) string {
	return fmt.Sprintf("%d of %s, %s of %s", max(listed.Versions-left.Versions, 0), count(int(listed.Versions), "version"), status.Bytes(max(listed.Bytes-left.Bytes, 0)), status.Bytes(listed.Bytes))
}

// importProgress returns one line for a command that waits.
func importProgress(s *importer.Status) string {
	text := string(s.Phase)
	if s.Listed.Versions > 0 {
		text += ": copied " + formatCopied(s.Listed, s.Left)
	}
	if s.Error != "" {
		return text + "; waiting: " + s.Error
	}
	if s.Doing != "" {
		text += "; " + s.Doing
	}
	return text
}

func utcMinute(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// importSpeed describes the speed, and the time that the listed versions still need at this speed.
func importSpeed(s *importer.Status) string {
	text := fmt.Sprintf("%s/s, %.0f versions/s", status.Bytes(int64(s.BytesPerSecond)), s.PerSecond)
	if s.BytesPerSecond < 1 || s.PerSecond <= 0 {
		return text
	}
	// The smaller estimate would be that of the objects being copied now, which can be unusually small or large.
	if minutes := max(float64(s.Left.Bytes)/s.BytesPerSecond, float64(s.Left.Versions)/s.PerSecond) / 60; minutes >= 120 {
		text += fmt.Sprintf("; about %.0f hours left", minutes/60)
	} else if minutes >= 2 {
		text += fmt.Sprintf("; about %.0f minutes left", minutes)
	}
	return text
}

func printImportStatus(w io.Writer, s *importer.Status) {
	terminal.Fprintf(w, "Import from %s (%s): %s\n\n", s.Endpoint, s.Product, s.Phase)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(when bool, what, text string) {
		if when {
			terminal.Fprintf(t, "  %s\t%s\n", what, text)
		}
	}
	active := !s.Phase.Ended()
	line(true, "started", utcMinute(s.Started))
	line(!s.Ended.IsZero(), "ended", utcMinute(s.Ended))
	line(s.Error != "", "WAITING", "since "+utcMinute(s.ErrorSince)+": "+s.Error)
	line(s.Doing != "", "now", s.Doing)
	line(s.Phase != importer.Preparing && s.Phase != importer.Canceled, "copied", formatCopied(s.Listed, s.Left))
	line(active && s.Left.Versions > 0, "speed", importSpeed(s))
	line(active && s.Failed > 0, "FAILED", count(int(s.Failed), "version")+"; cairn retries them, and 'cairn import compare' lists them")
	line(active && s.Failed > 0 && s.FirstFailure != "", "such as", s.FirstFailure)
	line(len(s.Skipped) > 0, "SKIPPED", count(len(s.Skipped), "bucket")+": "+strings.Join(s.Skipped, ", "))
	line(s.Problems > 0, "PROBLEMS", fmt.Sprintf("%d: see 'cairn import report'", s.Problems))
	line(active && !s.WriteBack, "new writes", "stay in cairn only")
	line(s.Deferred, "new writes", fmt.Sprintf("stay in cairn until 'cairn import switched' (%d so far)", s.Unsent))
	sending := active && s.WriteBack && !s.Deferred
	line(sending && s.Unsent == 0, "new writes",
		"the old store has all that this import sends: the latest state of keys, without permanent deletes")
	line(sending && s.Unsent > 0, "new writes", fmt.Sprintf("%d not in the old store yet", s.Unsent))
	line(s.Phase == importer.Canceled && s.Unsent > 0, "NOT SENT",
		count(int(s.Unsent), "new write")+" had not reached the old store: if you need these objects, copy them from cairn")
	_ = t.Flush() // see output
	if active {
		printRows(w, "BUCKET|LISTED|COPIED", s.Buckets, 0, func(b *importer.BucketStatus) []any {
			return []any{b.Name, map[bool]string{true: "completely", false: "partly"}[b.Indexed], formatCopied(b.Listed, b.Left)}
		})
	}
	printImportNotes(w, &s.Notes)
	if next := nextImportStep(s); next != "" {
		terminal.Fprintf(w, "\n%s\n", next)
	}
}

func nextImportStep(s *importer.Status) string {
	switch {
	case s.Phase == importer.Preparing:
		return "Do not switch clients yet: cairn is creating users and buckets."
	case s.Phase == importer.Running && !s.Switched && s.Deferred:
		return "Point your clients at cairn now. When none writes to the old store any more, run 'cairn import switched'. " +
			"That " + writeBackEffect + "."
	case s.Phase == importer.Running && !s.Switched:
		return "Point your clients at cairn now. When none writes to the old store any more, run 'cairn import switched'."
	case s.Phase == importer.Running && s.Deferred:
		return "You cannot go back without losing new writes until you repeat 'cairn import switched'. That " + writeBackEffect + "."
	case s.Phase == importer.Running:
		return "When you no longer need to go back to the old store, run 'cairn import finish'."
	case s.Phase == importer.Blocked:
		return "The comparison has found problems, which 'cairn import report' lists. Remove their causes, and repeat 'cairn import finish'."
	case s.Phase == importer.Finished:
		return "cairn no longer uses the old store. 'cairn import report' shows how the objects were verified."
	}
	return ""
}

func printImportReport(w io.Writer, r *importer.Report) {
	terminal.Fprintf(w, "Comparison with %s, %s\n\n", r.Endpoint, utcMinute(r.Time))
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(t, "  verified by hash\t%s\n", versions(r.Total.ByHash))
	for _, part := range []struct {
		what, why string
		importer.Count
	}{
		{"verified by length", "the old store has no hash of their data", r.Total.ByLength},
		{"WRONG ETAG", "two reads returned the same data, which does not match its ETag", r.Total.WrongETag},
		{"NOT COPIED", "see the problems", r.Total.NotCopied},
	} {
		if part.Versions > 0 {
			terminal.Fprintf(t, "  %s\t%s: %s\n", part.what, versions(part.Count), part.why)
		}
	}
	terminal.Fprintf(t, "  delete markers\t%d\n  changed in cairn since\t%d\n", r.Total.Markers, r.Total.Changed)
	_ = t.Flush() // see output
	fmt.Fprintln(w, "\nThe IDs, ETags, sizes, tags and locks of all listed versions were compared.")
	for _, limit := range r.Limits {
		terminal.Fprintln(w, limit)
	}
	printRows(w, "BUCKET|BY HASH|BY LENGTH|WRONG ETAG|NOT COPIED|DELETE MARKERS", r.Buckets, 0, func(b *importer.BucketReport) []any {
		return []any{b.Name, b.ByHash.Versions, b.ByLength.Versions, b.WrongETag.Versions, b.NotCopied.Versions, b.Markers}
	})
	printImportNotes(w, &r.Notes)
	printImportProblems(w, &r.Problems)
	printOmitted(w, r.LeftOut)
}
