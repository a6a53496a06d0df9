package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/cluster/links"
	"cairn/server/status"
)

// LinkTroubles returns the excluded nodes, and the faulty links that neither they nor stopped nodes explain.
func LinkTroubles(t *cluster.Topology, reports map[cluster.NodeID]*NodeReport) (all []status.Trouble) {
	var faults []cluster.LinkFault
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		faults = append(faults, reports[id].Links...)
	}
	for _, n := range t.SortedNodes() {
		if n.Exclusion != nil {
			text := describeFaults(t, n.Exclusion.Faults) + ". The node returns automatically when its links work again"
			all = append(all, status.Trouble{Name: "node-excluded", Node: string(n.ID), Text: text})
			continue
		}
		responds := reports[n.ID] != nil && reports[n.ID].Lost == ""
		incoming := slices.DeleteFunc(slices.Clone(faults), func(f cluster.LinkFault) bool {
			// A node with a session knows which others have one.
			runs := responds || links.ProvesRunning(f.State) || n.State == cluster.NodeActive && reports[f.From] != nil && reports[f.From].NotReady == ""
			return f.To != n.ID || !runs || t.Nodes[f.From].Exclusion != nil
		})
		if len(incoming) > 0 {
			text := describeFaults(t, incoming) + ". Until then, writes can fail"
			all = append(all, status.Trouble{Name: "link-failing", Node: string(n.ID), Text: text})
		}
	}
	return all
}

// describeFaults adds the address that cannot be connected to, because its node may no longer have it.
func describeFaults(t *cluster.Topology, faults []cluster.LinkFault) string {
	text, to := cluster.DescribeLinkFaults(faults), t.Nodes[faults[0].To]
	if faults[0].State != cluster.LinkBlocked || len(to.Addresses) == 0 {
		return text
	}
	return fmt.Sprintf("%s. Node %s advertises %s", text, to.ID, strings.Join(to.Addresses, " and "))
}
