package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// startCounterSkip is added to the start counter of a readmitted image. Every other copy of the drive then counts as an
// old image, even if it was started more often.
const startCounterSkip = 1000

// readmitImage accepts an old image as the drive. Nothing is known about what it lacks, so all its shards are compared
// with the other drives.
func (t *tx) readmitImage(op *metapb.ReadmitImageOp) error {
	if t.cmd.Version < uint32(topology.Format4) {
		return refuse(errs.InvalidRequest, "the command needs format %d", topology.Format4)
	}
	d, err := t.known(op.GetDrive())
	if err != nil {
		return err
	}
	if !op.KeepReplicas {
		if d.State != uint32(topology.DriveDown) {
			return refuse(errs.Conflict, "drive %x is in use", d.Id)
		}
		if err := t.loseReplicasOn(d.Id); err != nil {
			return err
		}
		d.Starts = max(d.Starts, op.Starts) + startCounterSkip
	}
	if op.MetadataLost {
		t.keepUnnamed()
	}
	d.RolledBackMs, t.res.Starts, t.moved = t.now, d.Starts, true
	if err := put(t.b, driveKey(d.Id), d); err != nil {
		return err
	}
	return t.eachPG(func(pg *metapb.SysPG) bool {
		hit := false
		for i := range pg.Drives {
			// A drive that a position is leaving is the source of what the new one still lacks.
			if sameDrive(pg.Drives[i], d.Id) || sameDrive(pg.Previous[i], d.Id) {
				pg.DirtySince[i], hit = 1, true
				if len(pg.Previous[i]) > 0 {
					pg.DirtySince[i] = 2 // during a move, 1 would say that the two drives together have all shards
				}
			}
		}
		if hit {
			pg.Epoch++
		}
		return hit
	})
}

// loseReplicasOn marks all replicas on a drive as lost.
func (t *tx) loseReplicasOn(drive []byte) error {
	var lost []*metapb.ReplicaLostOp
	err := rows(t.b, kindGroup, func() *metapb.SysGroup { return &metapb.SysGroup{} }, func(g *metapb.SysGroup) error {
		for _, r := range g.Replicas {
			if sameDrive(r.Drive, drive) {
				lost = append(lost, &metapb.ReplicaLostOp{Group: g.Id, Replica: r.Id})
			}
		}
		return nil
	})
	for _, op := range lost {
		if err == nil {
			err = t.replicaLost(op)
		}
	}
	return err
}
