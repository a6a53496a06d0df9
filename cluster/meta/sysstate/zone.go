package sysstate

import (
	"slices"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// setZone changes the zone of a node with its drives, or of one drive of a single-node store.
func (t *tx) setZone(op *metapb.SetZoneOp) error {
	switch {
	case t.store.StoreFormat < uint32(topology.Format4):
		return refuse(errs.Conflict, "a zone cannot be changed until the upgrade is finalized")
	case op.GetZone() == "" || len(op.Zone) > nameBytesMax || (op.Node == "") == (len(op.Drive) == 0):
		return refuse(errs.InvalidArgument, "a change of zone names the zone, and either a node or a drive")
	case op.IfVersion != t.store.Version:
		return refuse(errs.Conflict, "the store has changed since the new zone was checked: run the command again")
	}
	affected, err := t.relabel(op)
	if err != nil {
		return err
	}
	var drives []*metapb.SysDrive
	err = rows(t.b, kindDrive, func() *metapb.SysDrive { return &metapb.SysDrive{} }, func(d *metapb.SysDrive) error {
		if affected(d) { // removed ones, too, because they may return
			drives = append(drives, d)
		}
		return nil
	})
	if err != nil {
		return err
	}
	changed := map[string]bool{}
	for _, d := range drives {
		d.Zone, changed[string(d.Id)] = op.Zone, true
		if err := put(t.b, driveKey(d.Id), d); err != nil {
			return err
		}
	}
	t.moved = true
	// Drives then reject writers that would judge their quorum by the old zones.
	return t.eachPG(func(pg *metapb.SysPG) bool {
		hit := slices.ContainsFunc(slices.Concat(pg.Drives, pg.Previous), func(id []byte) bool { return changed[string(id)] })
		if hit {
			pg.Epoch++
		}
		return hit
	})
}

// relabel changes the row of the node that op names, if any, and returns which drives get the new zone.
func (t *tx) relabel(op *metapb.SetZoneOp) (affected func(*metapb.SysDrive) bool, err error) {
	if op.Node != "" {
		n, err := t.member(op.Node)
		if err != nil {
			return nil, err
		}
		n.Zone = op.Zone
		return func(d *metapb.SysDrive) bool { return d.Node == n.Id }, put(t.b, nodeKey(n.Id), n)
	}
	one, err := t.known(op.Drive)
	if err != nil {
		return nil, err
	}
	one.Zone = op.Zone
	if err := t.hostable(one, false); err != nil { // in a cluster, a drive stays in the zone of its node
		return nil, err
	}
	return func(d *metapb.SysDrive) bool {
		return sameDrive(d.Id, one.Id) || (d.Path == one.Path && d.State == uint32(topology.DriveRemoved))
	}, nil
}
