package controller

import (
	"slices"
	"time"

	"cairn/cluster"
)

// secondaryWait is how long the primary of two machines waits at its start for the other one. It covers the difference
// between the boot times of two servers, and delays the store if the other one has failed in the same outage.
const secondaryWait = 2 * time.Minute

// secondariesOf returns the nodes that may have been recovered without a node whose machine needs no other one for a
// majority. It omits those that are recorded as down, because the node has already continued without them.
func secondariesOf(t *cluster.Topology, node cluster.NodeID) (others []cluster.NodeID) {
	// Release 0.4.0 gives new replicas to the nodes that its recovery has just given up, until it records them as down.
	if t.Format < cluster.Format5 && t.Relink != 0 && len(t.Groups[cluster.SystemGroup].Out) > 0 {
		return nil
	}
	domains, replicas := cluster.NewDomains(t.SortedDrives()), t.Groups[cluster.SystemGroup].Replicas
	for _, isOwn := range []func(cluster.NodeID) bool{
		func(n cluster.NodeID) bool { return n == node },
		func(n cluster.NodeID) bool { return domains.Machine(n) == domains.Machine(node) },
	} {
		votes := map[bool]int{}
		others = nil
		for _, r := range replicas {
			n := t.Drives[r.Drive].Node
			if r.Voter {
				votes[isOwn(n)]++
			}
			if !isOwn(n) && t.Nodes[n].State == cluster.NodeActive {
				others = append(others, n)
			}
		}
		if votes[true] > votes[false] {
			slices.Sort(others)
			return slices.Compact(others)
		}
	}
	return nil
}
