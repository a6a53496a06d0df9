package sysstate

import (
	"slices"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// removeDrives removes drives that are empty: they have no replica and no position in a placement group, except in the
// idle ones. where describes the drives in messages.
func (t *tx) removeDrives(mine map[string]*metapb.SysDrive, idle []uint32, where string) error {
	err := rows(t.b, kindPG, func() *metapb.SysPG { return &metapb.SysPG{} }, func(pg *metapb.SysPG) error {
		for i := range pg.Drives {
			if slices.Contains(idle, pg.Id) {
				continue
			}
			if mine[string(pg.Drives[i])] != nil || i < len(pg.Previous) && mine[string(pg.Previous[i])] != nil {
				return refuse(errs.Conflict, "placement group %d has shards on %s", pg.Id, where)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = rows(t.b, kindGroup, func() *metapb.SysGroup { return &metapb.SysGroup{} }, func(g *metapb.SysGroup) error {
		for _, r := range g.Replicas {
			if mine[string(r.Drive)] != nil {
				return refuse(errs.Conflict, "group %d has a copy of its metadata on %s", g.Id, where)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, d := range mine {
		d.State, d.DownSinceMs = uint32(topology.DriveRemoved), 0
		d.Leaving = d.Leaving ||
			t.cmd.Version >= uint32(topology.Format2) // from then on, this shows that the drive was removed and never returns
		if err := put(t.b, driveKey(d.Id), d); err != nil {
			return err
		}
	}
	return t.vacate(mine)
}

// stillLost rejects a command that gives up the data of a drive or node that has returned: its sender had seen it down.
func (t *tx) stillLost(l *metapb.LostOne) error {
	if l.GetNode() != "" {
		if n, err := t.node(l.Node); err != nil || n == nil || n.State != uint32(topology.NodeActive) {
			return err
		}
		return refuse(errs.Conflict, "node %s is back: what it has is moved, and nothing is given up", l.Node)
	}
	if id, ok := driveID(l.GetDrive()); ok {
		if d, err := t.drive(l.Drive); err != nil || d == nil || d.State != uint32(topology.DriveActive) {
			return err
		}
		return refuse(errs.Conflict, "drive %s is back: what it has is moved, and nothing is given up", id)
	}
	return nil
}

func (t *tx) leaveDrive(op *metapb.LeaveDriveOp) error {
	d, err := t.known(op.GetDrive())
	if err != nil || d.Leaving == op.Leaving {
		return err
	}
	d.Leaving = op.Leaving
	t.moved = true
	return put(t.b, driveKey(d.Id), d)
}

func (t *tx) removeDrive(op *metapb.RemoveDriveOp) error {
	id, ok := driveID(op.GetDrive())
	if !ok {
		return refuse(errs.InvalidArgument, "not a drive id")
	}
	d, err := t.drive(op.Drive)
	switch {
	case err != nil:
		return err
	case d == nil:
		return refuse(errs.NotFound, "drive %s is not of this store", id)
	case d.State == uint32(topology.DriveRemoved):
		return nil
	case !d.Leaving:
		return refuse(errs.Conflict, "drive %s has not been asked to leave", id)
	}
	if op.Lost {
		if err := t.stillLost(&metapb.LostOne{Drive: op.Drive}); err != nil {
			return err
		}
	}
	if err := t.removeDrives(map[string]*metapb.SysDrive{string(d.Id): d}, op.IdlePgs, "drive "+id.Short()); err != nil {
		return err
	}
	t.moved = true
	return nil
}

// closePGs forbids writing new chunks to placement groups, or allows it again.
func (t *tx) closePGs(op *metapb.ClosePGsOp) error {
	if len(op.GetPgs()) > pgsMax {
		return refuse(errs.InvalidArgument, "at most %d placement groups at once", pgsMax)
	}
	return t.eachPG(func(pg *metapb.SysPG) bool {
		if pg.Closed == !op.Open || !slices.Contains(op.Pgs, pg.Id) {
			return false
		}
		pg.Closed = !op.Open
		pg.Epoch++ // so that drives reject appends from writers that do not know of it yet
		t.moved = true
		return true
	})
}

// removePGs removes placement groups that the caller found to be empty.
func (t *tx) removePGs(pgs []*metapb.PGAt) error {
	if len(pgs) > pgsMax {
		return refuse(errs.InvalidArgument, "at most %d placement groups at once", pgsMax)
	}
	var gone []uint32
	for _, at := range pgs {
		pg := &metapb.SysPG{}
		ok, err := get(t.b, pgKey(at.GetId()), pg)
		switch {
		case err != nil:
			return err
		case !ok: // a repetition
		case !pg.Closed || pg.Epoch != at.Epoch:
			return refuse(errs.Conflict, "placement group %d is open, or was changed since it was found empty", at.Id)
		default:
			gone = append(gone, at.Id)
		}
	}
	for _, id := range gone {
		if err := t.b.Delete(pgKey(id), nil); err != nil {
			return err
		}
		t.moved = true
	}
	return nil
}
