package lineage

import (
	"fmt"
	"strconv"
	"strings"

	"cairn/cluster"
)

// nodeBanPrefix begins no ID of a replica.
const nodeBanPrefix = "node/"

// NodeBan returns the entry for the bans of the system group that gives up all metadata which a node had before an era.
// As a ban, it is stored in one step with the recovery, and every release passes it on.
func NodeBan(node cluster.NodeID, era cluster.Era) cluster.ReplicaID {
	return cluster.ReplicaID(fmt.Sprintf("%s%d/%s", nodeBanPrefix, era, node))
}

// LostNodes has, for each node that a recovery has given up, the era that began with the last such recovery.
type LostNodes map[cluster.NodeID]cluster.Era

// LostNodesOf finds the results of NodeBan among bans.
func LostNodesOf(bans []cluster.ReplicaID) LostNodes {
	lost := LostNodes{}
	for _, ban := range bans {
		rest, isNode := strings.CutPrefix(string(ban), nodeBanPrefix)
		number, name, _ := strings.Cut(rest, "/")
		if era, err := strconv.ParseUint(number, 10, 64); isNode && err == nil {
			lost[cluster.NodeID(name)] = max(lost[cluster.NodeID(name)], cluster.Era(era))
		}
	}
	return lost
}

// LastEra returns the era of the last recovery that has given up a node, or 0.
func (l LostNodes) LastEra() (last cluster.Era) {
	for _, era := range l {
		last = max(last, era)
	}
	return last
}
