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
	onlyOwn := map[cluster.Era]bool{}
	for _, b := range own {
		onlyOwn[b.Era] = onlyOwn[b.Era] || lacksRecovery(other, b)
	}
	return slices.ContainsFunc(other, func(b NodeBan) bool { return onlyOwn[b.Era] && lacksRecovery(own, b) })
}

func lacksRecovery(all []NodeBan, of NodeBan) bool {
	return !slices.ContainsFunc(all, func(b NodeBan) bool { return b.Nonce == of.Nonce })
}

// DecideNodes is Decide for the system groups of two nodes. A node can belong to a second history without a replica of
// that group. Its bans would then stop the replicas of the other history, and its ranges may have writes of their own.
func DecideNodes(own, other Copy) Verdict {
	switch {
	case own.contradicts(other) && other.Serves:
		return Loses
	case other.contradicts(own) && own.Serves:
		return Wins
	case own.contradicts(other), other.contradicts(own): // either history may win, so both continue and learn nothing
		return Descendant
	}
	verdict, _ := Decide(own, other)
	return verdict
}

// contradicts reports whether c has only the bans of a recovery, and o was recovered without knowing of that one.
func (c Copy) contradicts(o Copy) bool {
	if len(c.Replicas) > 0 || c.Serves || len(o.Replicas) == 0 {
		return false
	}
	known := nodeBans(c.Bans)
	missed := slices.ContainsFunc(nodeBans(o.Bans), func(b NodeBan) bool { return lacksRecovery(known, b) })
	bansReplica := slices.ContainsFunc(o.Replicas, func(id cluster.ReplicaID) bool { return slices.Contains(c.Bans, id) })
	return missed && bansReplica || c.repeatsEraOf(o)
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

// OnlyNodeBans returns the bans of nodes among those of the system group.
func OnlyNodeBans(bans []cluster.ReplicaID) (ids []cluster.ReplicaID) {
	for _, b := range nodeBans(bans) {
		ids = append(ids, b.ID())
	}
	return ids
}

// MissedOwnBan reports whether a node that knows some bans was given up by a recovery that only other bans show.
func MissedOwnBan(node cluster.NodeID, knows, other []cluster.ReplicaID) bool {
	known := nodeBans(knows)
	return slices.ContainsFunc(nodeBans(other), func(b NodeBan) bool { return b.Node == node && lacksRecovery(known, b) })
}
