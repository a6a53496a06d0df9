package sysstate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

func TestExcludedNodeStaysDownUntilItIsReadmitted(t *testing.T) {
	s := newCluster(t)
	current := func() *topology.Topology {
		top, err := Topology(s.db)
		testkit.Must(t, err)
		return top
	}
	exclude := func(format topology.Format, version uint64, nodes ...string) bool {
		op := &metapb.ExcludeNodesOp{IfVersion: version}
		for _, n := range nodes {
			op.Nodes = append(op.Nodes, &metapb.ExcludedNode{Node: n, Faults: []*metapb.SysLinkFault{{From: "n1", To: "n2", State: 1}}})
		}
		s.n++
		cmd := command(s.n, op)
		cmd.Version = uint32(format)
		return s.apply(cmd).Ok
	}
	if v := current().Version; exclude(topology.Format4, v, "n2") || exclude(topology.Format5, v+1, "n2") ||
		exclude(topology.Format5, v, "n1", "n2") {
		t.Fatal("an exclusion with an old format, another current or two zones succeeded, want a rejection")
	}
	start := &metapb.NodeStartedOp{Node: "n2", Zone: "zone-2", Incarnation: bytes16(2), Addresses: []string{"new:1"}}
	for count := 1; count <= 2; count++ {
		exclude(topology.Format5, current().Version, "n2")
		s.ok(start)
		s.refused(errs.Conflict, &metapb.SetDriveStateOp{Drive: did(2), State: uint32(topology.DriveActive)})
		if n := current().Nodes["n2"]; n.State != topology.NodeDown || n.Exclusion.Count != count || len(n.Addresses) != 1 {
			t.Fatalf("the node is %+v, want it down in exclusion %d, with its new address", n, count)
		}
		exclude(topology.Format5, current().Version)
		if s.ok(start); current().Nodes["n2"].State != topology.NodeActive {
			t.Fatal("the readmitted node is down, want it up")
		}
	}
}
