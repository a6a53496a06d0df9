package sysstate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

func TestSetZoneChangesANodeWithItsDrives(t *testing.T) {
	s := newCluster(t)
	top := func() *topology.Topology {
		top, err := Topology(s.db)
		if err != nil {
			t.Fatal(err)
		}
		return top
	}
	before := top()
	s.refused(errs.Conflict, &metapb.SetZoneOp{Node: "n2", Zone: "cellar", IfVersion: before.Version - 1})
	s.refused(errs.InvalidArgument, &metapb.SetZoneOp{Node: "n2", IfVersion: before.Version})
	s.refused(errs.InvalidArgument, &metapb.SetZoneOp{Node: "n2", Drive: did(2), Zone: "cellar", IfVersion: before.Version})
	s.refused(errs.NotFound, &metapb.SetZoneOp{Node: "n9", Zone: "cellar", IfVersion: before.Version})
	s.refused(errs.Conflict, &metapb.SetZoneOp{Drive: did(2), Zone: "cellar", IfVersion: before.Version}) // without its node

	s.ok(&metapb.SetZoneOp{Node: "n2", Zone: "cellar", IfVersion: before.Version})
	after := top()
	if after.Nodes["n2"].Zone != "cellar" || after.Drives[storage.DriveID(did(2))].Zone != "cellar" || after.Drives[storage.DriveID(did(1))].Zone != "zone-1" {
		t.Errorf("nodes %v, drives %v", after.Nodes, after.Drives)
	}
	if after.Version <= before.Version || after.PGs[1].Epoch != before.PGs[1].Epoch+1 {
		t.Errorf("version %d after %d, epoch %d after %d", after.Version, before.Version, after.PGs[1].Epoch, before.PGs[1].Epoch)
	}
}
