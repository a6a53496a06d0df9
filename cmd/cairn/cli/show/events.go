package show

import (
	"cmp"
	"fmt"
	"io"
	"sort"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Events writes everything for operators.
func Events(w io.Writer, e *status.Events, now time.Time) {
	if len(e.Targets) == 0 {
		fmt.Fprintln(w, "no targets and no queued events: see 'cairn events target add --help'")
	} else {
		printEventLoads(w, e.Targets)
	}
	if len(e.Buckets) > 0 {
		table(w, "BUCKETS", func(w io.Writer) {
			fmt.Fprintln(w, "  bucket\ttarget\tqueued\tdelivered\tdropped")
			for _, b := range e.Buckets {
				terminal.Fprintf(w, "  %s\t%s\t%s\t%d\t%d\n", b.Bucket, b.Target, queuedText(b.Queued, b.QueuedBytes), b.Delivered, b.Dropped)
			}
			if e.More {
				fmt.Fprintln(w, "  (and more buckets)")
			}
		})
	}
	terminal.Fprintf(w, "\nstored for tail and replay: %s, %s\n", status.Plural(int(e.Kept), "event"), status.Bytes(e.Bytes))
	for _, t := range e.Targets {
		if why := t.Delay(); why != "" {
			terminal.Fprintf(w, "  ! target %s: %s\n", t.Target, why)
		}
	}
	for _, r := range e.Workers {
		if r.Error == "" {
			continue
		}
		terminal.Fprintf(w, "  ! node %s", r.Node)
		if r.Target != "" {
			terminal.Fprintf(w, ", target %s", r.Target)
		}
		if r.At != nil {
			terminal.Fprintf(w, ", %s ago", ago(now.Sub(*r.At)))
		}
		terminal.Fprintf(w, ": %s", r.Error)
		if r.Retry != nil {
			terminal.Fprintf(w, "; next attempt in %s", ago(r.Retry.Sub(now)))
		}
		fmt.Fprintln(w)
	}
	if e.Partial != "" {
		terminal.Fprintf(w, "  ! the figures are incomplete: %s\n", e.Partial)
	}
}

// defaultBus is the target of what buckets send to EventBridge. It need not exist.
const defaultBus = "default"

// printEventLoads writes a table of targets.
func printEventLoads(w io.Writer, loads []status.EventLoad) {
	table(w, "EVENTS", func(w io.Writer) {
		fmt.Fprintln(w, "  target\tkind\tqueued\toldest\tdelivered\tdead\tdropped\t")
		for _, t := range loads {
			oldest, note := "-", ""
			if t.Queued > 0 {
				oldest = time.Duration(t.OldestSeconds * float64(time.Second)).Round(time.Second).String()
			}
			if t.Held {
				note = "BLOCKS WRITES: its queue is full"
			}
			kind := cmp.Or(t.Kind, "NO SUCH TARGET")
			if t.Kind == "" && t.Target == defaultBus {
				kind = "(not configured)"
			}
			queued := queuedText(t.Queued, t.QueuedBytes)
			terminal.Fprintf(w, "  %s\t%s\t%s\t%s\t%d\t%d\t%d\t%s\n", t.Target, kind, queued, oldest, t.Delivered, t.DeadKept, t.Dropped, note)
		}
	})
}

func queuedText(n, bytes int64) string {
	if n == 0 {
		return "0"
	}
	return fmt.Sprintf("%d (%s)", n, status.Bytes(bytes))
}

// oneLine returns a setting for one row of a table: only the first line of several, and a placeholder for PEM data.
func oneLine(value string) string {
	value = strings.TrimSpace(value)
	if strings.HasPrefix(value, "-----BEGIN ") {
		return "(PEM)"
	}
	line, _, more := strings.Cut(value, "\n")
	line = strings.TrimSpace(strings.ReplaceAll(line, "\t", " "))
	if more {
		line += "..."
	}
	return line
}

// Targets writes the configuration of targets.
func Targets(w io.Writer, all []status.EventTarget) {
	if len(all) == 0 {
		fmt.Fprintln(w, "no targets: see 'cairn events target add --help'")
		return
	}
	table(w, "TARGETS", func(w io.Writer) {
		fmt.Fprintln(w, "  name\tkind\twhen full\tsettings")
		for _, t := range all {
			var parts []string
			for name, value := range t.Settings {
				if name == "url" {
					value = status.HideURL(value)
				}
				parts = append(parts, name+"="+oneLine(value))
			}
			for _, name := range t.Secrets {
				parts = append(parts, name+"=(secret)")
			}
			sort.Strings(parts)
			if t.QueueMax > 0 {
				parts = append(parts, fmt.Sprintf("at most %d queued in each metadata range", t.QueueMax))
			}
			if t.MaxAge != "" {
				parts = append(parts, fmt.Sprintf("dropped after %s", t.MaxAge))
			}
			if t.MinIOFormat {
				parts = append(parts, "MinIO's format")
			}
			if t.CloudEvents {
				parts = append(parts, "CloudEvents")
			}
			terminal.Fprintf(w, "  %s\t%s\t%s\t%s\n", t.Name, t.Kind, t.WhenFull, strings.Join(parts, " "))
		}
	})
}
