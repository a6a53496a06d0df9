package lineage

import (
	"fmt"
	"slices"
	"strings"

	"cairn/cluster"
)

// NodeBan gives up all metadata that a node had before a recovery. It is kept among the bans of the system group, so
// that every release stores it and passes it on.
type NodeBan struct {
	Era   cluster.Era // that the recovery begins
	Nonce uint64      // of the recovery; one on a snapshot may repeat an era
	Node  cluster.NodeID
}

const (
	nodeBanPrefix = "node/" // begins no ID of a replica
	nodeBanFormat = nodeBanPrefix + "%d/%x/%s"
)

// ID returns the entry for a list of bans.
func (b NodeBan) ID() cluster.ReplicaID {
	return cluster.ReplicaID(fmt.Sprintf(nodeBanFormat, b.Era, b.Nonce, b.Node))
}

func nodeBans(bans []cluster.ReplicaID) (all []NodeBan) {
	for _, id := range bans {
		if !strings.HasPrefix(string(id), nodeBanPrefix) {
			continue
		}
		var b NodeBan
		if _, err := fmt.Sscanf(string(id), nodeBanFormat, &b.Era, &b.Nonce, &b.Node); err == nil {
			all = append(all, b)
		}
	}
	return all
}

// repeatsEraOf reports whether each copy knows a recovery that the other one lacks, and these began the same era.
// That shows two histories even without a lineage.
func (c Copy) repeatsEraOf(o Copy) bool {
	own, other := nodeBans(c.Bans), nodeBans(o.Bans)
	lacks := func(all []NodeBan, b NodeBan) bool {
		return !slices.ContainsFunc(all, func(a NodeBan) bool { return a.Nonce == b.Nonce })
	}
	onlyOwn := map[cluster.Era]bool{}
	for _, b := range own {
		onlyOwn[b.Era] = onlyOwn[b.Era] || lacks(other, b)
	}
	return slices.ContainsFunc(other, func(b NodeBan) bool { return onlyOwn[b.Era] && lacks(own, b) })
}

// LostNodes has the era of the last recovery that has given up each node.
type LostNodes map[cluster.NodeID]cluster.Era

// LostNodesOf finds the nodes among the bans of the system group.
func LostNodesOf(bans []cluster.ReplicaID) LostNodes {
	lost := LostNodes{}
	for _, b := range nodeBans(bans) {
		lost[b.Node] = max(lost[b.Node], b.Era)
	}
	return lost
}

// Last returns the era of the last recovery that has given up a node, or 0.
func (l LostNodes) Last() (last cluster.Era) {
	for _, n := range l {
		last = max(last, n)
	}
	return last
}
