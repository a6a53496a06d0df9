package sysstate

import (
	"testing"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// The drive that a position is leaving was rolled back, so neither it nor the new drive has all shards.
func TestRollbackDuringAMoveLeavesThePositionDegraded(t *testing.T) {
	for _, since := range []uint64{1, 2} {
		s := newSim(t)
		s.ok(&metapb.PutDriveOp{Drive: sysDrive(4, "zone-1")})
		cur := s.topology().PGs[1]
		row := PGToRow(&cur)
		row.Previous[0], row.Drives[0], row.DirtySince[0] = row.Drives[0], did(4), since
		s.ok(&metapb.UpdatePGOp{Pg: row, IfEpoch: uint64(cur.Epoch)})
		res := s.apply(
			&metapb.SysCommand{
				Id: cid(9999), Version: uint32(topology.Format4),
				Op: &metapb.SysCommand_ReadmitImage{ReadmitImage: &metapb.ReadmitImageOp{Drive: row.Previous[0], KeepReplicas: true}},
			},
		)
		top := s.topology()
		pg := top.PGs[1]
		if top.Drives[pg.Previous[0]].RolledBackMS == 0 {
			t.Fatalf("want the image readmitted, got %v", res)
		}
		if plan.IsVoluntaryMove(top, &pg, 0) {
			t.Errorf("DirtySince %d became %d, want a value with which the position counts as degraded", since, pg.DirtySince[0])
		}
	}
}
