package overview

import (
	"maps"
	"slices"

	"cairn/server/status"
	"cairn/storage/topology"
)

// SetAside returns what all nodes have set aside, by node. Only the nodes of a cluster are named.
func SetAside(reports map[topology.NodeID]*NodeReport, inCluster bool) (all []status.SetAside) {
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		for _, a := range reports[node].SetAside {
			if inCluster {
				a.Node = string(node)
			}
			a.Command = status.FreeCommand(a.Node, a.Path)
			all = append(all, a)
		}
	}
	return all
}
