package sysstate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A drive leaves like a node: it gets no new data, and is removed when it contains none.
func TestDriveLeaves(t *testing.T) {
	s := newCluster(t)
	s.refused(errs.Conflict, &metapb.RemoveDriveOp{Drive: did(2)})
	s.ok(&metapb.LeaveDriveOp{Drive: did(2), Leaving: true})
	s.ok(&metapb.LeaveDriveOp{Drive: did(2), Leaving: true})
	if !s.topology().Drives[storage.DriveID(did(2))].Leaving {
		t.Fatal("not leaving")
	}
	s.refused(errs.Conflict, &metapb.PutPGsOp{Pgs: []*metapb.SysPG{{K: 1, StorageClass: "STANDARD", Drives: [][]byte{did(2)}}}})
	s.refused(errs.Conflict, &metapb.RemoveDriveOp{Drive: did(2)}) // it contains a placement group
	d := sysDrive(5, "zone-2")
	d.Node = "n2"
	s.ok(&metapb.PutDriveOp{Drive: d})
	pg := s.topology().PGs[1]
	row := PGToRow(&pg)
	row.Drives[1], row.Previous[1], row.DirtySince[1] = did(5), did(2), 1
	s.ok(&metapb.UpdatePGOp{Pg: row, IfEpoch: 1})
	s.refused(errs.Conflict, &metapb.RemoveDriveOp{Drive: did(2)}) // it is still read until the move is done
	row.Previous[1], row.DirtySince[1] = nil, 0
	s.ok(&metapb.UpdatePGOp{Pg: row, IfEpoch: 2})
	s.ok(&metapb.RemoveDriveOp{Drive: did(2)})
	s.ok(&metapb.RemoveDriveOp{Drive: did(2)})
	if d := s.topology().Drives[storage.DriveID(did(2))]; d.State != topology.DriveRemoved || !d.Leaving {
		t.Fatalf("%+v", d)
	}
	s.refused(errs.Foreign, &metapb.LeaveDriveOp{Drive: did(2), Leaving: true})
	s.refused(errs.Foreign, &metapb.ReturnDriveOp{Drive: did(2), Path: "p"}) // it was not replaced, so nothing of it is missing
	s.refused(errs.NotFound, &metapb.RemoveDriveOp{Drive: did(77)})
}

func TestClosedGroups(t *testing.T) {
	s := newSim(t)
	before := s.topology().Version
	s.ok(&metapb.ClosePGsOp{Pgs: []uint32{1, 99}})
	s.ok(&metapb.ClosePGsOp{Pgs: []uint32{1}})
	top := s.topology()
	pg := top.PGs[1]
	if !pg.Closed || pg.Epoch != 2 || top.PGs[2].Closed || top.Version != before+1 {
		t.Fatalf("%+v", top.PGs)
	}
	open := PGToRow(&pg)
	open.Closed, open.DirtySince[0] = false, 1
	s.refused(errs.Conflict, &metapb.UpdatePGOp{Pg: open, IfEpoch: 2})
	// A group like the closed one is created again, because no data is written to the closed one.
	again := &metapb.SysPG{K: open.K, M: open.M, StorageClass: open.StorageClass, Drives: open.Drives}
	if got := s.ok(&metapb.PutPGsOp{Pgs: []*metapb.SysPG{again}}).PgIds; len(got) != 1 || got[0] != 3 {
		t.Fatalf("%v", got)
	}
	s.refused(errs.Conflict, &metapb.RemovePGsOp{Pgs: []*metapb.PGAt{{Id: 1, Epoch: 1}}})
	s.refused(errs.Conflict, &metapb.RemovePGsOp{Pgs: []*metapb.PGAt{{Id: 1, Epoch: 2}, {Id: 2, Epoch: 1}}})
	s.ok(&metapb.RemovePGsOp{Pgs: []*metapb.PGAt{{Id: 1, Epoch: 2}}})
	s.ok(&metapb.RemovePGsOp{Pgs: []*metapb.PGAt{{Id: 1, Epoch: 2}}})
	if _, ok := s.topology().PGs[1]; ok {
		t.Fatal("still there")
	}
	s.ok(&metapb.ClosePGsOp{Pgs: []uint32{2}})
	s.ok(&metapb.ClosePGsOp{Pgs: []uint32{2}, Open: true})
	if pg := s.topology().PGs[2]; pg.Closed || pg.Epoch != 3 {
		t.Fatalf("%+v", pg)
	}
}
