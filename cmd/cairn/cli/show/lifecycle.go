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

// Lifecycle writes the reports of all nodes for operators.
func Lifecycle(w io.Writer, all []status.Lifecycle, now time.Time) {
	table(w, "LIFECYCLE", func(w io.Writer) {
		fmt.Fprintln(w, "  node\texpired\tremoved\taborted\tmoved\tretiered\tdue\tlag\tlatest round")
		for _, l := range all {
			latest := "none yet"
			if l.Ended != nil {
				latest = fmt.Sprintf("%s ago: %s in %s", ago(now.Sub(*l.Ended)), status.Plural(int(l.Rows), "row"), seconds(l.Seconds))
			}
			if l.Running {
				latest += ", one in progress"
			}
			terminal.Fprintf(w, "  %s\t%d\t%d\t%d\t%d (%s)\t%d\t%d\t%s\t%s\n",
				l.Node, l.Expired, l.Removed, l.Aborted, l.Transitioned, status.Bytes(l.MovedBytes), l.Retiered, l.Due, lag(l.Due, l.LagSeconds),
				latest)
		}
	})
	if slices.ContainsFunc(all, func(l status.Lifecycle) bool { return len(l.Rules) > 0 }) {
		table(w, "RULES", func(w io.Writer) {
			fmt.Fprintln(w, "  bucket\trule\tnode\tdone\tdue\tlag\twaiting")
			for _, l := range all {
				for _, r := range l.Rules {
					terminal.Fprintf(w, "  %s\t%s\t%s\t%d\t%d\t%s\t%s\n", cmp.Or(r.Bucket, "(others)"), r.Rule, l.Node, r.Done, r.Due,
						lag(r.Due, r.LagSeconds), r.Waiting)
				}
			}
		})
	}
	for _, l := range all {
		if l.Error != "" {
			terminal.Fprintf(w, "  ! %s: %s\n", l.Node, l.Error)
		}
	}
}

func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond).String()
}

func ago(d time.Duration) string { return max(0, d).Round(time.Second).String() }

func lag(due int64, s float64) string {
	if due == 0 {
		return "-"
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}
