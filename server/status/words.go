package status

import (
	"fmt"
	"strings"
	"time"
)

// place returns a zone and, in a cluster, the node in it.
func place(zone, node string) string {
	if node == "" || node == "node-1" {
		return zone
	}
	return zone + " node " + node
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// atLeast is count for items that were not all counted.
func atLeast(n int64, more bool, what string) string {
	if more {
		return fmt.Sprintf("more than %s", count(int(n), what))
	}
	return count(int(n), what)
}

// moment returns a time for operators.
func moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// span returns a duration for operators, as precise as necessary.
func span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Minute:
		return d.Round(time.Second).String()
	case d < 10*time.Minute:
		return fmt.Sprintf("%dm%02ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf("%d minutes", d.Round(time.Minute)/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%d hours", d.Round(time.Hour)/time.Hour)
	}
	return fmt.Sprintf("%d days", d.Round(day)/day)
}

// loud returns a state in capitals, unless it is the good one.
func loud(state, good string) string {
	if state == good {
		return state
	}
	return strings.ToUpper(state)
}

func short(id string) string {
	if len(id) > 8 {
		return id[:8]
	}
	return id
}

// Bytes returns a size for operators: "1.5 GiB".
func Bytes(n int64) string {
	if n < 0 {
		return "-" + Bytes(-n)
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	f, i := float64(n), 0
	for f >= 1024 && i < len(units)-1 {
		f, i = f/1024, i+1
	}
	if i == 0 || f >= 100 {
		return fmt.Sprintf("%.0f %s", f, units[i])
	}
	return fmt.Sprintf("%.1f %s", f, units[i])
}
