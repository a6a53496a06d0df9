package sysstate

import (
	"fmt"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

func TestSystemGroupHasRoomForEveryNodeAndAReplacement(t *testing.T) {
	s := newSim(t)
	g := s.topology().Groups[topology.SystemGroup]
	for i := range nodesMax + 1 {
		g.Replicas = append(g.Replicas, topology.Replica{ID: topology.ReplicaID(fmt.Sprint("follower", i)), Drive: g.Replicas[0].Drive})
	}
	for _, format := range []topology.Format{topology.Format4, topology.Format5} {
		s.n++
		cmd := command(s.n, &metapb.SetReplicasOp{Group: uint64(g.ID), IfMembers: g.Members, Replicas: ReplicasToRow(g.Replicas)})
		cmd.Version = uint32(format)
		if res := s.apply(cmd); res.Ok != (format == topology.Format5) {
			t.Errorf("format %d: %v, want it accepted from format 5 on", format, res)
		}
	}
}
