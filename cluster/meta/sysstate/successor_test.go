package sysstate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

func TestSuccessorTakesOnlyThePlaceOfANodeThatIsStillDown(t *testing.T) {
	s := newCluster(t)
	s.format = topology.Format5
	join := func(token byte, zone string, downSince int64) *metapb.AddNodeOp {
		n := joining("n2", zone, string(token))
		n.DownSinceMs = downSince
		return &metapb.AddNodeOp{Node: n, Token: s.token(token)}
	}
	s.refused(errs.Conflict, join(1, "zone-2", 2000)) // it runs
	s.ms = 2000
	s.ok(&metapb.NodesDownOp{Nodes: []*metapb.NodeRef{{Node: "n2", Incarnation: bytes16(2)}}})
	s.ms = 9000
	s.refused(errs.Conflict, join(2, "zone-2", 2000)) // an earlier release would refuse it
	s.format = topology.Format6
	s.refused(errs.Conflict, join(3, "zone-2", 0))
	s.refused(errs.Conflict, join(4, "zone-2", 1500))
	s.refused(errs.Conflict, join(5, "zone-1", 2000))
	s.ok(&metapb.LeaveNodeOp{Node: "n2", Leaving: true})
	s.refused(errs.Conflict, join(6, "zone-2", 2000))
	s.ok(&metapb.LeaveNodeOp{Node: "n2"})

	first := join(7, "zone-2", 2000)
	version := s.ok(first).Version
	top := s.topology()
	n, d := top.Nodes["n2"], top.Drives[storage.DriveID(did(2))]
	if n.JoinedMS != 9000 || n.Incarnation != "" || d.State != topology.DriveDown {
		t.Errorf("want a node that has just joined, with the drive of its predecessor, got %+v and %+v", n, d)
	}
	if s.ok(first).Version != version {
		t.Error("want a repetition to change nothing")
	}
	s.ms++
	s.refused(errs.Conflict, join(8, "zone-2", 2000)) // a second machine claims the name
}
