package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/storage/topology"
)

// DifferingSettings returns a problem for each setting that should be equal on all nodes, but is not. A node that does
// not report a setting, because it is down or runs another release, does not count.
func DifferingSettings(reports map[topology.NodeID]*NodeReport) (all []status.Trouble) {
	nodes := map[string]map[string][]string{} // by setting and value
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		for name, value := range reports[id].Settings {
			if nodes[name] == nil {
				nodes[name] = map[string][]string{}
			}
			nodes[name][value] = append(nodes[name][value], string(id))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		var values []string
		for _, value := range slices.Sorted(maps.Keys(nodes[name])) {
			values = append(values, cmp.Or(value, "not set")+" on "+strings.Join(nodes[name][value], ", "))
		}
		if len(values) > 1 {
			text := fmt.Sprintf("It is %s. Configure the same value on all nodes, and restart those that change, one at a time", strings.Join(values, "; "))
			all = append(all, status.Trouble{Name: "settings", Subject: name, Text: text})
		}
	}
	return all
}
