package overview

import (
	"fmt"
	"slices"

	"cairn/cluster"
	"cairn/server/status"
	"cairn/storage/placement"
)

// describeTwoMachines returns which of exactly two machines can fail, and what to do if the other one does. It returns
// "" if neither can fail, or if the store could not be recovered on that one. now is the store's tolerance.
//
// The keys need no majority: every node has them in its data directory.
func describeTwoMachines(e Evidence, s *status.Status, now status.Tolerance) string {
	if len(s.Nodes) != 2 || len(s.Groups) == 0 || s.Keys != nil && s.Keys.Missing != "" {
		return ""
	}
	if r := &s.Redundancy; r.AtRisk != nil && r.AtRisk.Objects > 0 {
		return "" // it is measured on the drives, and does not say which machine lacks the shards
	}
	v := newProtectionView(e, s)
	for _, w := range v.weaknesses() {
		if w.present {
			w.include()
		}
	}
	for i := range s.Nodes {
		primary, second := cluster.NodeID(s.Nodes[i].Name), cluster.NodeID(s.Nodes[1-i].Name)
		if v.hopeless || !v.hasAllData(primary) || !v.hasAllData(second) || !v.hasAllMajorities(primary) {
			continue
		}
		recovery := fmt.Sprintf("If %s fails, run 'cairn recover' on %s; the last changes may be lost.", primary, second)
		switch now.Drives {
		case 0:
			return fmt.Sprintf("Machine %s can fail. %s", second, recovery)
		case 1:
			return fmt.Sprintf("Machine %s, or any one drive, can fail. %s", second, recovery)
		}
		return fmt.Sprintf("Machine %s, or any two drives, can fail. %s", second, recovery) // five voters allow no more
	}
	return ""
}

// hasAllData reports whether a node has a working replica of every Raft group, and enough shards of every placement
// group.
func (v *protectionView) hasAllData(node cluster.NodeID) bool {
	for _, g := range v.status.Groups {
		if !slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return v.worksOn(&r, node) }) {
			return false
		}
	}
	elsewhere := func(shard []placement.Location) bool {
		return slices.ContainsFunc(shard, func(l placement.Location) bool { return l.Node != node })
	}
	for _, pg := range v.placementGroups() {
		if shards, need := v.shardsOf(&pg); len(slices.DeleteFunc(shards, elsewhere)) < need {
			return false
		}
	}
	return true
}

// hasAllMajorities reports whether the working voters on a node are a majority of every Raft group.
func (v *protectionView) hasAllMajorities(node cluster.NodeID) bool {
	for _, g := range v.status.Groups {
		voters, here := 0, 0
		for _, r := range g.Replicas {
			if r.Voter {
				voters++
			}
			if r.Voter && v.worksOn(&r, node) {
				here++
			}
		}
		if here <= voters/2 {
			return false
		}
	}
	return true
}

func (v *protectionView) worksOn(r *status.Replica, node cluster.NodeID) bool {
	id := v.ids[r.Drive]
	return v.Topology.Drives[id].Node == node && v.works(id) && (r.State == "leader" || r.State == "follower")
}
