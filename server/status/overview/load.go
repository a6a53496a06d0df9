package overview

import (
	"cmp"
	"slices"

	"cairn/server/status"
	"cairn/storage/topology"
)

// Load returns the load of the ranges as their leaders report it, and the sums for the given nodes.
func Load(t *topology.Topology, reports map[topology.NodeID]*NodeReport, nodes []status.Node) status.Load {
	type led struct {
		*GroupReport
		node topology.NodeID
	}
	leaders := map[topology.GroupID]led{}
	for id, l := range reports {
		for i := range l.Groups {
			g := &l.Groups[i]
			_, recorded := t.Groups[g.ID]
			if other, ok := leaders[g.ID]; recorded && g.Leads && g.ID != topology.SystemGroup && (!ok || g.Term > other.Term) {
				leaders[g.ID] = led{g, id}
			}
		}
	}
	out := status.Load{Ranges: []status.RangeLoad{}}
	sums := map[topology.NodeID]status.NodeLoad{}
	for id, g := range leaders {
		row := status.RangeLoad{Group: uint64(id), Writes: g.Writes, Reads: g.Reads}
		if len(nodes) > 0 {
			row.Leader = string(g.node)
		}
		out.Ranges = append(out.Ranges, row)
		n := sums[g.node]
		n.Leads, n.Writes, n.Reads = n.Leads+1, n.Writes+g.Writes, n.Reads+g.Reads
		sums[g.node] = n
		for _, r := range t.Groups[id].Replicas {
			if d := t.Drives[r.Drive]; d.State == topology.DriveActive && !r.Lost {
				n := sums[d.Node]
				n.Applied += g.Writes
				sums[d.Node] = n
			}
		}
	}
	start := func(r status.RangeLoad) topology.Pos { return t.Groups[topology.GroupID(r.Group)].Bounds.Start }
	slices.SortFunc(out.Ranges, func(a, b status.RangeLoad) int {
		return cmp.Or(start(a).Compare(start(b)), cmp.Compare(a.Group, b.Group))
	})
	for _, n := range nodes {
		row := sums[topology.NodeID(n.Name)]
		row.Node, row.Zone = n.Name, n.Zone
		out.Nodes = append(out.Nodes, row)
	}
	return out
}
