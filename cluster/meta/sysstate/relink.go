package sysstate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// adoptPGs records placement groups again that the metadata lacks, because it was restored from a backup from before
// they were created. They are recorded as shown by the drives that still have their data.
func (t *tx) adoptPGs(pgs []*metapb.SysPG) error {
	if t.cmd.Version < uint32(topology.Format3) {
		return refuse(errs.InvalidRequest, "the command needs format %d", topology.Format3)
	}
	if len(pgs) > pgsMax {
		return refuse(errs.InvalidArgument, "at most %d placement groups at once", pgsMax)
	}
	known := func(id storage.DriveID) error {
		_, err := t.known(id[:])
		return err
	}
	for _, pg := range pgs {
		if pg.GetId() == 0 || pg.Id >= t.store.NextPg || pg.Epoch == 0 {
			return refuse(errs.InvalidArgument, "placement group %d was never made", pg.GetId())
		}
		row, err := checkPG(pg, known)
		if err != nil {
			return err
		}
		if there, err := has(t.b, pgKey(pg.Id)); err != nil || there {
			if err != nil {
				return err
			}
			continue
		}
		if err := put(t.b, pgKey(pg.Id), row); err != nil {
			return err
		}
		t.moved = true
		for _, level := range t.store.Protection {
			if level.GetLayout() != nil {
				level.Layout.Era = 0 // the settings were accepted without this data, which may be safer
			}
		}
	}
	return nil
}

// relinked records that the search for data that rows of a backup lack is complete.
func (t *tx) relinked(op *metapb.RelinkedOp) error {
	if t.cmd.Version < uint32(topology.Format3) {
		return refuse(errs.InvalidRequest, "the command needs format %d", topology.Format3)
	}
	if t.store.RelinkMs != 0 && t.store.RelinkMs == op.GetIfRelinkMs() {
		t.store.RelinkMs, t.moved = 0, true
	}
	return nil
}
