package overview

import (
	"maps"
	"slices"

	"cairn/cluster/net/links"
	"cairn/server/status"
	"cairn/server/status/conditions"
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
			all = append(all, linkTrouble(t, "node-excluded", n.ID, n.Exclusion.Faults))
			continue
		}
		responds := reports[n.ID] != nil && reports[n.ID].Lost == ""
		incoming := slices.DeleteFunc(slices.Clone(faults), func(f topology.LinkFault) bool {
			// A node with a session knows which others have one.
			runs := responds || links.ProvesRunning(f.State) ||
				(n.State == topology.NodeActive && reports[f.From] != nil && reports[f.From].NotReady == "")
			return f.To != n.ID || !runs || t.Nodes[f.From].Exclusion != nil
		})
		if len(incoming) > 0 {
			all = append(all, linkTrouble(t, "link-failing", n.ID, incoming))
		}
	}
	return all
}

// linkTrouble returns a condition of a node, with the first of the faulty links that cause it.
func linkTrouble(t *topology.Topology, name string, node topology.NodeID, faults []topology.LinkFault) status.Trouble {
	link := &status.FaultyLink{LinkFault: faults[0], Addresses: t.Nodes[faults[0].To].Addresses}
	return status.Trouble{Name: name, Node: string(node), Text: conditions.LinkText(link), Link: link}
}
