package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// reconciler keeps the drives of this node and the system group's records of them consistent, in both directions.
type reconciler struct {
	*env
	view   *clusterView
	lease  *lease
	drives *localDrives

	hardware *hardwareReporter

	refreshed chan struct{} // wakes recordLoop after a round of topologyLoop
	retry     atomic.Bool   // recordLoop tries again what failed
}

// refreshIntervalMin is the minimum time between two reads of the topology. During a removal or a rebuild, hundreds of
// its rows change one after the other, and each version wakes the workers. A single change is seen immediately.
const refreshIntervalMin = 20 * time.Millisecond

// topologyLoop publishes the topology. It waits for no leader of the system group: others may have one, and store what
// names placement groups that are new here.
func (rc *reconciler) topologyLoop(ctx context.Context) {
	changed, stop := rc.cfg.Groups.Subscribe(topology.SystemGroup)
	defer stop()
	ticker := pulse.NewTicker(rc.cfg.Tick)
	defer ticker.Stop()
	var looked time.Time
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			rc.retry.Store(true)
		case <-rc.poked:
			rc.retry.Store(true)
		case <-changed:
		}
		if rest := refreshIntervalMin - time.Since(looked); rest > 0 && !retry.Sleep(ctx, rest) {
			return
		}
		rc.dropHung()
		rc.dropStalled()
		rc.drives.refresh(ctx)
		looked = time.Now()
		rc.closeRemovedDrives()
		if rc.cfg.Cluster != nil {
			rc.view.saveNode()
		}
		poke(rc.refreshed)
	}
}

// recordLoop records the state of the slots after each round of topologyLoop. While the system group has no leader,
// each command waits for one. grow follows each attempt, to put new drives to use, and reports whether it succeeded.
func (rc *reconciler) recordLoop(ctx context.Context, grow func(context.Context) bool) {
	// A command that is refused changes the group, too: what failed is tried again at the next tick, not because of
	// itself.
	failed := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-rc.refreshed:
		}
		if rc.retry.Swap(false) {
			failed = false
		}
		if !failed && (rc.cfg.Cluster == nil || rc.lease.connected()) {
			recorded := rc.reconcile(ctx)
			failed = !grow(ctx) || !recorded
			worker.Report(ctx, nil)
		}
	}
}

// stallLimit returns how long the drive in a slot may complete no sync. A busy disk can be late too, so the limit is short
// only where writes wait for the failure: for one of two drives that does not have to spin up.
func (rc *reconciler) stallLimit(d *drive.Drive) time.Duration {
	switch {
	case d.Rotating():
		return max(3*rc.cfg.HangAfter, storage.WakeTimeout)
	case rc.cfg.isPair():
		return rc.cfg.HangAfter
	}
	return 3 * rc.cfg.HangAfter
}

// dropStalled fails a drive whose writes hang, unless the store has no better one.
func (rc *reconciler) dropStalled() {
	open := rc.drives.Drives()
	for _, d := range open {
		limit := rc.stallLimit(d)
		if vfsx.Stalled(d.FS()) < limit {
			continue
		}
		works := func(o *drive.Drive) bool { return o.Failed() == nil && vfsx.Stalled(o.FS()) < limit/2 }
		if s, ok := rc.drives.slotOf(d.ID()); ok && (len(rc.view.Topology().Nodes) > 1 || slices.ContainsFunc(open, works)) {
			rc.drives.failSlot(s, d, errs.Newf(errs.Timeout, "watch", s.Path, "the drive has not responded to writes for %s", limit))
		}
	}
}

// dropHung fails drives that do not respond to a check.
func (rc *reconciler) dropHung() {
	now := time.Now().UnixNano()
	for _, s := range rc.drives.slots {
		since := s.checkStartedAt.Load()
		if since == 0 || now-since < int64(rc.cfg.HangAfter) {
			continue
		}
		rc.mu.Lock()
		d := s.drv
		rc.mu.Unlock()
		if d != nil && d.Resting() && now-since < int64(storage.WakeTimeout) {
			continue // the check has missed the kernel's cache, and waits for a spin-up
		}
		if d != nil {
			rc.drives.failSlot(s, d, errs.Newf(errs.Timeout, "watch", s.Path, "the drive has not responded for %s", rc.cfg.HangAfter))
		} else {
			rc.drives.setSituation(s, nil, diagnosis{Kind: topology.SituationHung})
		}
	}
}

// reconcile records the states of slots that the system group does not know yet. It returns false if some remain.
func (rc *reconciler) reconcile(ctx context.Context) (all bool) {
	all = true
	for _, s := range rc.drives.slots {
		if err := rc.recordSlot(ctx, s); err != nil {
			all = false
			rc.logRecordError(ctx, s, err)
		}
	}
	t := rc.view.Topology()
	self, known := t.Nodes[rc.cfg.Node]
	down := known && self.State != topology.NodeActive // then its drives are down as well, until its next session begins
	for _, d := range rc.drives.localPartOf(t).drives {
		if ctx.Err() != nil {
			continue
		}
		s, open := rc.drives.slotOf(d.ID)
		var to topology.DriveState
		switch {
		case !open && d.State == topology.DriveActive:
			to = topology.DriveDown
		case open && d.State == topology.DriveDown && !down && rc.drives.isStartRecorded(s):
			to = topology.DriveActive
		default:
			continue
		}
		_, err := rc.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetDriveState{SetDriveState: &metapb.SetDriveStateOp{Drive: d.ID[:], State: uint32(to)}}})
		subject := "drive " + d.ID.Short()
		if err != nil {
			all = false
			if ctx.Err() == nil {
				rc.logOnce(subject, slog.LevelWarn, fmt.Sprintf("cannot record the drive at %s as %s: %v", rc.cfg.slotPath(d.Path), to, err))
			}
			continue
		}
		rc.logOnce(subject, slog.LevelDebug, fmt.Sprintf("the drive at %s is recorded as %s", rc.cfg.slotPath(d.Path), to))
		rc.drives.refresh(ctx)
	}
	all = rc.advanceEpochs(ctx) && all
	return rc.hardware.recordHardware(ctx) && all
}

func (rc *reconciler) logRecordError(ctx context.Context, s *slot, err error) {
	if ctx.Err() == nil {
		rc.logOnce("record "+s.name, slog.LevelWarn, fmt.Sprintf("cannot record the drive at %s yet: %v", s.Path, err))
	}
}

// recordSlot proposes the unrecorded state of the drive in a slot. A drive that the system group rejects must not be
// used, so it is dropped.
func (rc *reconciler) recordSlot(ctx context.Context, s *slot) error {
	rc.detectMove(s)
	rc.mu.Lock()
	d, pending := s.drv, s.pending
	rc.mu.Unlock()
	if d == nil {
		return nil
	}
	if pending != nil {
		err := rc.drives.checkSlotLabel(s)
		if err == nil {
			_, err = rc.view.propose(ctx, pending)
		}
		if err != nil {
			if refused(err) && rc.namesOldZone(ctx, s, pending) {
				rc.drives.setPending(s, nil) // the next round makes the command again
			} else if refused(err) {
				rc.drives.failSlot(s, d, err)
			}
			if errs.Is(err, errs.TooLate) { // done or not: it may be done twice
				rc.mu.Lock()
				if s.pending == pending {
					s.pending = &metapb.SysCommand{Op: pending.Op}
				}
				rc.mu.Unlock()
			}
			return err
		}
		rc.mu.Lock()
		if s.pending == pending {
			s.pending = nil
		}
		rc.mu.Unlock()
		rc.log.Info("recorded the drive", "drive", s.id.Short(), "path", s.Path)
		rc.drives.refresh(ctx)
	}
	return rc.recordStart(ctx, s)
}

// detectMove has the slot of an open drive recorded if another one is: the drive was moved while it was not in use.
func (rc *reconciler) detectMove(s *slot) {
	t := rc.view.Topology()
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rec, ok := t.Drives[s.id]; ok && s.drv != nil && s.pending == nil && (rec.Path != s.name || rec.Label != rc.drives.labelOfDriveLocked(s, s.id)) {
		s.pending = &metapb.SysCommand{Op: &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: rc.drives.driveRow(s, s.ident)}}}
	}
}

// recordStart proposes DriveStarted for the drive in a slot, unless that was done.
func (rc *reconciler) recordStart(ctx context.Context, s *slot) error {
	rc.mu.Lock()
	d, start := s.drv, s.start
	rc.mu.Unlock()
	if d == nil {
		return nil
	}
	if err := errors.Join(rc.recordRollback(ctx, s, d), rc.recordRejoin(ctx, d), rc.recordSkippedData(ctx, d)); err != nil || start == nil {
		return err
	}
	if _, err := rc.view.propose(ctx, start); err != nil {
		rc.mu.Lock()
		if s.start == start && (errs.Is(err, errs.NotFound) || errs.Is(err, errs.TooLate)) {
			s.start = startCommand(s.ident) // this ID always gets the same response, whatever is recorded meanwhile
			s.late = s.late || errs.Is(err, errs.TooLate)
		}
		late := s.late
		rc.mu.Unlock()
		switch {
		case errs.Is(err, errs.NotFound):
			return rc.recordUnknownDrive(s)
		case errs.Is(err, errs.Foreign) && late:
			// The recorded start may be this one: the next start will show that.
			rc.drives.failSlot(s, d, errs.Newf(errs.Timeout, "record", s.Path, "its start was not recorded in time: it is opened again (%v)", err))
		case errs.Is(err, errs.Foreign):
			err = errs.New(errs.Foreign, "record", s.Path, "the store has rejected the drive's start, because it is an old image or a copy, or was removed")
			rc.drives.failSlot(s, d, err)
		case refused(err):
			rc.drives.failSlot(s, d, err)
		}
		return err
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if s.start == start {
		s.start = nil
	}
	return nil
}

// recordUnknownDrive has a drive recorded that was formatted before a crash and never recorded.
func (rc *reconciler) recordUnknownDrive(s *slot) error {
	t := rc.view.Topology()
	if t.Version == 0 {
		return nil // at start: the loops come to it
	}
	old, ok := rc.drives.recordedDrive(t, s)
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if s.drv == nil || s.pending != nil {
		return nil
	}
	poke(rc.poked)
	if _, known := t.Drives[s.id]; known {
		return nil // recorded just now: its start comes next
	}
	if ok && old.State != topology.DriveDown {
		return nil // to be recorded as down first
	}
	row := rc.drives.driveRow(s, s.ident)
	s.pending = &metapb.SysCommand{Op: &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: row}}}
	if ok {
		s.pending.Op = &metapb.SysCommand_ReplaceDrive{ReplaceDrive: &metapb.ReplaceDriveOp{Old: old.ID[:], New: row}}
	}
	return nil
}

// closeRemovedDrives closes the removed drives of this node, and no longer touches their directories.
func (rc *reconciler) closeRemovedDrives() {
	t := rc.view.Topology()
	for _, s := range rc.drives.slots {
		if now, ok := rc.drives.recordedDrive(t, s); ok {
			rc.mu.Lock()
			s.last = now.ID
			rc.mu.Unlock()
			continue
		}
		rc.mu.Lock()
		d, id, left := s.drv, s.last, s.released
		if d != nil {
			id = s.id
		}
		rc.mu.Unlock()
		if !left && retired(t, id) {
			rc.drives.release(s, id)
		}
	}
}

// namesOldZone reports whether a command that records the drive in a slot was made before its zone changed.
func (rc *reconciler) namesOldZone(ctx context.Context, s *slot, cmd *metapb.SysCommand) bool {
	row := cmp.Or(cmd.GetPutDrive().GetDrive(), cmd.GetReplaceDrive().GetNew())
	if row == nil || rc.drives.Renew(ctx) != nil {
		return false
	}
	rc.drives.updateRegistry()
	return topology.Zone(row.Zone) != rc.drives.zoneOfDrive(s, storage.DriveID(row.Id))
}
