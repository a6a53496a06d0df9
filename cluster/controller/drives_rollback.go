package controller

import (
	"context"
	"fmt"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A drive turns out to be an old image if drives.json, the system group or another drive remembers a start or a
// checkpoint that it lacks. It goes out of use immediately. Its votes and log entries are
// worthless, but its shards are as good as ever, and may be the last copies. So it is readmitted: its metadata is set
// aside, its groups create new replicas, and resync compares all its shards with the other drives.

// readmitImage brings an old image back into use. why says how it was recognized. current reports whether t is the
// word of the system group's leader.
func (w *slotWatcher) readmitImage(ctx context.Context, s *slot, t *topology.Topology, current bool, ident drive.Identity, why string) {
	const without = "If the drives with the latest metadata are permanently lost, 'cairn recover' shows how to continue"
	_, groups := plan.LastCopies(t, ident.DriveID)
	if !current || groups > 0 {
		w.drives.setProblem(s, nil, "%s. It can catch up only while the metadata has a majority without it: bring back the other drives, or this one in its latest state. %s", why, without)
		return
	}
	w.drives.setProblem(s, nil, "%s. cairn lets it catch up", why)
	if t.Drives[ident.DriveID].State != topology.DriveDown {
		poke(w.poked) // recorded as down first
		return
	}
	if !w.lease.peerStatesSettled() {
		return
	}
	w.mu.Lock()
	starts := ident.Starts
	if r := w.drives.reg.find(ident.DriveID); r != nil {
		starts = max(starts, r.Starts)
	}
	w.mu.Unlock()
	res, err := w.view.propose(ctx, readmitCommand(&metapb.ReadmitImageOp{Drive: ident.DriveID[:], Starts: starts}))
	if err == nil {
		w.drives.refresh(ctx)
		ident, err = w.renewImage(s, ident, res.Starts)
	}
	if err != nil {
		w.failOpen(s, err)
		return
	}
	w.log.Warn("drive was rolled back, comparing its data with other drives", "drive", ident.DriveID.Short(), "path", s.Path)
	w.mu.Lock()
	s.fail = nil
	w.mu.Unlock()
	w.reopen(s, ident)
}

func readmitCommand(op *metapb.ReadmitImageOp) *metapb.SysCommand {
	return &metapb.SysCommand{Op: &metapb.SysCommand_ReadmitImage{ReadmitImage: op}}
}

// renewImage sets the metadata of a readmitted image aside, and only then gives it the recorded start counter. So after
// a crash in between, it is recognized as an old image again.
func (w *slotWatcher) renewImage(s *slot, ident drive.Identity, starts uint64) (drive.Identity, error) {
	fsys, err := vfsx.Hold(w.cfg.FS, s.Path)
	if err != nil {
		return ident, errs.Wrap(errs.DriveFailed, "open", s.Path, err)
	}
	defer vfsx.Release(fsys)
	lock, err := lockDir(fsys, s.Path)
	if err != nil {
		return ident, err
	}
	defer lock.Close()
	if err := checkSameDrive(fsys, s.Path, ident); err != nil {
		return ident, err
	}
	if fsys, err = w.drives.fence(fsys, s.Path, ident.DriveID); err != nil {
		return ident, err
	}
	if _, err := aside.Move(fsys, s.Path, aside.Name(aside.Outdated, w.cfg.Now()), metadataDirs()...); err != nil {
		return ident, err
	}
	ident.Starts = starts
	return ident, drive.WriteIdentity(fsys, s.Path, ident)
}

// isPair returns multiraft.Drive.Pair.
func (c *Config) isPair() bool { return c.Cluster == nil && len(c.Slots) <= 2 }

// rollback is a report of multiraft.Drive.RolledBack.
type rollback struct {
	why  error
	lost bool
}

// recordRollback has the shards of an old image that keeps its replicas compared with the other drives.
func (rc *reconciler) recordRollback(ctx context.Context, s *slot, d *drive.Drive) error {
	found := s.rolledBack.Load()
	if found == nil {
		return nil
	}
	id := d.ID()
	readmit := readmitCommand(&metapb.ReadmitImageOp{Drive: id[:], KeepReplicas: true, MetadataLost: found.lost})
	if _, err := rc.view.propose(ctx, readmit); err != nil {
		return err
	}
	rc.log.Warn("drive was rolled back, comparing its data with other drives", "drive", id.Short(), "path", s.Path)
	if err := rc.cfg.Groups.AcceptRollback(id); err != nil {
		return err
	}
	s.rolledBack.CompareAndSwap(found, nil)
	return nil
}

// recordRejoin has the shards of a drive compared that has set its metadata aside to rejoin. It may be an old image, even
// from before an earlier rejoin, and only that metadata could have shown it.
func (rc *reconciler) recordRejoin(ctx context.Context, d *drive.Drive) error {
	unrecorded := rc.drives.rejoinedMS(d.ID())
	if unrecorded >= 0 {
		return nil
	}
	t, err := rc.view.readTopology(ctx)
	if err != nil {
		return err
	}
	id := d.ID()
	if rec, known := t.Drives[id]; known && rec.State != topology.DriveRemoved {
		if _, err := rc.view.propose(ctx, readmitCommand(&metapb.ReadmitImageOp{Drive: id[:], KeepReplicas: true})); err != nil {
			return err
		}
		if t, err = rc.view.readTopology(ctx); err != nil {
			return err
		}
	}
	if unrecorded == imageUnrecorded {
		rc.drives.setRejoinedMS(id, 0)
	} else {
		rc.drives.setRejoinedMS(id, t.Drives[id].RolledBackMS)
	}
	return nil
}

// recordSkippedData treats a drive whose recovery has skipped damaged data like an old image: both lack unknown shards.
func (rc *reconciler) recordSkippedData(ctx context.Context, d *drive.Drive) error {
	if !d.SkippedData() {
		return nil
	}
	id := d.ID()
	if _, err := rc.view.propose(ctx, readmitCommand(&metapb.ReadmitImageOp{Drive: id[:], KeepReplicas: true})); err != nil {
		return err
	}
	rc.log.Warn("drive has lost recent data, comparing it with other drives", "drive", id.Short(), "path", d.Dir())
	return d.AcceptSkippedData()
}

// oldImageText describes a drive that counts fewer starts than the store has seen.
func oldImageText(id drive.Identity, starts uint64) string {
	return fmt.Sprintf("holds an old image or a copy (it counts %d starts, the store knows of %d)", id.Starts, starts)
}
