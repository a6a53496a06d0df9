package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/net/links"
	"cairn/server/status"
	"cairn/storage/topology"
)

// LinkTroubles returns the excluded nodes, and the faulty links that neither they nor stopped nodes explain.
func LinkTroubles(t *topology.Topology, reports map[topology.NodeID]*NodeReport) (all []status.Trouble) {
	var faults []topology.LinkFault
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		faults = append(faults, reports[id].Links...)
	}
	for _, n := range t.SortedNodes() {
		if n.Exclusion != nil {
			text := describeFaults(t, n.Exclusion.Faults)
			all = append(all, status.Trouble{Name: "node-excluded", Node: string(n.ID), Text: text})
			continue
		}
		responds := reports[n.ID] != nil && reports[n.ID].Lost == ""
		incoming := slices.DeleteFunc(slices.Clone(faults), func(f topology.LinkFault) bool {
			// A node with a session knows which others have one.
			runs := responds || links.ProvesRunning(f.State) || n.State == topology.NodeActive && reports[f.From] != nil && reports[f.From].NotReady == ""
			return f.To != n.ID || !runs || t.Nodes[f.From].Exclusion != nil
		})
		if len(incoming) > 0 {
			text := describeFaults(t, incoming)
			all = append(all, status.Trouble{Name: "link-failing", Node: string(n.ID), Text: text})
		}
	}
	return all
}

// describeFaults returns one sentence with the symptom of the first faulty link, and then the advice. It names the
// address that cannot be connected to, because its node may no longer have it.
func describeFaults(t *topology.Topology, faults []topology.LinkFault) string {
	f := faults[0]
	link := fmt.Sprintf("from %s to %s", f.From, f.To)
	symptom, advice, _ := strings.Cut(f.State.Advice(), ". ")
	if to := t.Nodes[f.To]; f.State == topology.LinkBlocked && len(to.Addresses) > 0 {
		link += " (" + strings.Join(to.Addresses, " or ") + ")"
		advice = "Check firewalls and routes. If it has moved, correct its --cluster-advertise"
	}
	return fmt.Sprintf("%s %s. %s", symptom, link, advice)
}
