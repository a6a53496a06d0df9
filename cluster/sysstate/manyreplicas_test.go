package sysstate

import (
	"fmt"
	"testing"

	"cairn/cluster"
	"cairn/proto/metapb"
)

func TestSystemGroupHasRoomForEveryNodeAndAReplacement(t *testing.T) {
	s := newSim(t)
	g := s.topology().Groups[cluster.SystemGroup]
	for i := range nodesMax + 1 {
		g.Replicas = append(g.Replicas, cluster.Replica{ID: cluster.ReplicaID(fmt.Sprint("follower", i)), Drive: g.Replicas[0].Drive})
	}
	s.ok(&metapb.SetReplicasOp{Group: uint64(g.ID), IfMembers: g.Members, Replicas: ReplicasToRow(g.Replicas)})
}
