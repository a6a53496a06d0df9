package show

import (
	"fmt"
	"strings"

	"cairn/server/status"
)

// place returns a zone and, in a cluster, the node in it.
func place(zone, node string) string {
	if node == "" || node == "node-1" {
		return zone
	}
	return zone + " node " + node
}

// atLeast is Plural for items that were not all counted.
func atLeast(n int64, more bool, what string) string {
	if more {
		return fmt.Sprintf("more than %s", status.Plural(int(n), what))
	}
	return status.Plural(int(n), what)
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
