package controller

import (
	"context"
	"path/filepath"
	"slices"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// A successor inherits the records of its predecessor's drives. If it is not configured with the directory of one, that
// record moves to one of its empty directories. The move gives up nothing: from then on, the rules for a successor with
// the same directories apply, and a drive that turns up in another slot takes its record along (detectMove).

// isInherited reports whether a drive of this node has been down since before this machine took the node's place.
func (w *slotWatcher) isInherited(t *topology.Topology, d *topology.Drive) bool {
	joined := w.view.joinedMS.Load()
	return d.State == topology.DriveDown && d.DownSinceMS < joined && joined == t.Nodes[w.cfg.Node].JoinedMS
}

// mayReplaceInherited reports whether a slot has a drive of this machine's predecessor, and no disk seems to be missing
// there.
func (w *slotWatcher) mayReplaceInherited(s *slot) bool {
	t := w.view.Topology()
	d, ok := w.drives.recordedDrive(t, s)
	return ok && w.isInherited(t, &d) && !w.mayLackMount(s)
}

// mayLackMount judges a slot whose mount nothing has recorded. Only the data directory and other disks are safe.
func (w *slotWatcher) mayLackMount(s *slot) bool {
	return unmountedByFstab(w.cfg.FS, s.Path) != "" || (!isBelow(s.Path, w.cfg.DataDir) && !isOnOwnDisk(&w.cfg, s.Path))
}

// inheritRecord moves the record of an inherited drive to an empty slot that has none. It returns false if there is no
// such drive, so that the slot gets an additional one. Otherwise, the next check of the slot continues.
func (w *slotWatcher) inheritRecord(ctx context.Context, t *topology.Topology, s *slot) bool {
	if _, ok := w.recordToInherit(t, s); !ok {
		return false
	}
	select {
	case w.inheriting <- struct{}{}:
		defer func() { <-w.inheriting }()
	case <-ctx.Done():
		return true
	}
	t, err := w.view.readTopology(ctx)
	if err != nil {
		return true
	}
	_, recorded := w.drives.recordedDrive(t, s)
	if d, ok := w.recordToInherit(t, s); ok && !recorded {
		former := d.Path
		d.Path = s.name
		op := &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: sysstate.DriveToRow(&d, 0)}} // it keeps its start counter
		if _, err := w.view.propose(ctx, &metapb.SysCommand{Op: op}); err == nil {
			w.log.Info("directory takes the place of one that the former machine had", "path", s.Path, "former", w.cfg.slotPath(former))
			w.drives.refresh(ctx)
		}
	}
	return true
}

// recordToInherit returns the inherited drive without a slot that suits an empty slot best.
func (w *slotWatcher) recordToInherit(t *topology.Topology, s *slot) (best topology.Drive, found bool) {
	drives := w.drives.localPartOf(t).drives
	// If the operator has forgotten --drive, the default directory must not take the place of a disk.
	inDataDir := isBelow(s.Path, w.cfg.DataDir) && !isOnOwnDisk(&w.cfg, s.Path)
	isFree := func(o *slot) bool {
		return !slices.ContainsFunc(drives, func(d topology.Drive) bool { return d.State != topology.DriveRemoved && d.Path == o.name })
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range drives {
		switch {
		case !w.isInherited(t, &d) || placement.IsLeaving(t, d.ID):
		case slices.ContainsFunc(w.drives.slots, func(o *slot) bool { return o.name == d.Path || o.id == d.ID }):
		case d.HoldsShards() != (s.Label != topology.MetaLabel), inDataDir && filepath.IsAbs(d.Path):
		case d.Label == s.Label:
			return d, true
		case d.Label != "" && slices.ContainsFunc(w.drives.slots, func(o *slot) bool { return o.Label == d.Label && o.drv == nil && isFree(o) }):
			// It is left to a disk of its own kind.
		case !found:
			best, found = d, true
		}
	}
	return best, found
}
