package controller

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/pulse"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// slotWatcher runs one loop for each slot, which decides what to do with the contents of its directory.
type slotWatcher struct {
	*env
	view   *clusterView
	lease  *lease
	drives *localDrives
	mounts mountTable

	inheriting chan struct{} // full while a slot is in inheritRecord, so that no two take the same record
}

// watchSlot is a slot's loop: all input and output on the directory happens here.
func (w *slotWatcher) watchSlot(ctx context.Context, s *slot) {
	timer := time.NewTimer(pulse.After(w.cfg.Tick))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-s.poke:
		case r := <-s.replaceRequests:
			message, err := w.handleReplace(ctx, s, r)
			r.result <- replaceResult{message, err} // has room for it
			continue
		}
		w.checkSlot(ctx, s)
		timer.Reset(pulse.After(w.cfg.Tick))
	}
}

func (w *slotWatcher) checkSlot(ctx context.Context, s *slot) {
	w.mu.Lock()
	d, closing, left := s.drv, s.closing, s.released
	w.mu.Unlock()
	if left {
		return
	}
	s.checkStartedAt.Store(time.Now().UnixNano())
	defer s.checkStartedAt.Store(0)
	if d != nil {
		err := d.Failed()
		if err == nil && (!d.Resting() || w.mountsMayHaveChanged(s)) {
			err = d.Check()
		}
		if err != nil {
			w.drives.failSlot(s, d, err)
			return
		}
		w.drives.rest.manageRest(s, d)
		d.KeepBallast()
		w.updateUsage(s, d)
		return
	}
	if closing != nil {
		select {
		case <-closing:
		default:
			return // the old one still holds its files
		}
	}
	w.mu.Lock()
	reg := registry{Drives: slices.Clone(w.drives.reg.Drives)}
	fails, fail := s.fails, s.fail
	w.mu.Unlock()
	if fails != s.backoff.seen {
		s.backoff.seen = fails
		s.backoff.recordFailure(fail, true, w.cfg.Tick)
	}
	f := inspectSlot(&w.cfg, s.Slot, &reg)
	if vfsx.IsShortage(f.Err) {
		vfsx.LogResourceShortage(w.cfg.FS, w.log, f.Err)
		return // this says nothing about the directory: the next check does
	}
	if f.Unmounted && (w.mayReplaceInherited(s) || w.replacesLostWithDataDir(s, &reg)) {
		f.State, f.Unmounted = drive.Empty, false
	}
	recorded := reg.find(f.Identity.DriveID)
	w.mu.Lock()
	s.oldImage = recorded != nil && recorded.isUsed() && f.Identity.Starts < recorded.Starts
	w.mu.Unlock()
	if f.Err != nil || f.State != drive.Empty {
		s.emptyChecks = 0
	}
	if f.Err == nil && f.State != drive.Formatted {
		w.mu.Lock()
		s.gone = true
		s.superseded.Store(nil)
		w.mu.Unlock()
		s.backoff.reset()
	}
	switch {
	case f.Err != nil:
		w.drives.setSituation(s, nil, diagnose(f.Err))
	case f.Unmounted:
		w.setOccupied(ctx, s, drive.Empty, topology.Situation{Kind: topology.SituationUnmounted, Reason: f.why})
	case f.State == drive.Missing && w.createDirsOnNewDisk(s, &reg):
		poke(s.poke)
	case f.State == drive.Missing:
		w.handleMissing(s)
	case f.State == drive.ForeignFiles:
		w.setOccupied(ctx, s, f.State, topology.Situation{Kind: topology.SituationOtherFiles})
	case f.State == drive.Empty:
		if s.emptyChecks++; s.emptyChecks < 2 {
			w.drives.detectMedium(s) // for recordToInherit, also that of other slots
			return
		}
		w.handleEmpty(ctx, s)
	default:
		w.handleFormatted(ctx, s, f.Identity)
	}
}

// mountsMayHaveChanged reports whether an operator may have replaced a disk since the last call for this slot. Status
// must then not count a resting drive unchecked, because the operator takes "healthy" as permission to erase it.
func (w *slotWatcher) mountsMayHaveChanged(s *slot) bool {
	before := s.mounts
	s.mounts = w.mounts.checksum(w.cfg.FS, w.cfg.Tick)
	return s.mounts == 0 || s.mounts != before
}

// handleMissing creates the directory of a slot that never had a drive on this machine, if that is allowed.
func (w *slotWatcher) handleMissing(s *slot) {
	if _, ok := w.drives.recordedDrive(w.view.Topology(), s); ok && !w.mayReplaceInherited(s) {
		w.drives.setSituation(s, nil, diagnosis{Kind: topology.SituationMissing})
		return
	}
	if s.Named {
		w.drives.setProblem(s, nil, "%s", missingDirText(s.Path))
		return
	}
	if _, err := w.cfg.FS.Stat(filepath.Dir(s.Path)); err != nil && !isBelow(s.Path, w.cfg.DataDir) {
		w.drives.setProblem(s, nil, "neither the directory nor its parent exists: mount the disk")
		return
	}
	if err := w.drives.prepareDir(s.Slot); err != nil {
		w.drives.setProblem(s, nil, "the directory cannot be created: %v", err)
		return
	}
	poke(s.poke)
}

// handleEmpty creates a new drive in an empty directory: an additional one, or a replacement for the one recorded
// there.
func (w *slotWatcher) handleEmpty(ctx context.Context, s *slot) {
	if s.backoff.waiting() {
		return
	}
	t, err := w.view.readTopology(ctx)
	if err != nil { // no leader now: the directory waits
		if w.mountAwaited(s) {
			w.drives.setSituation(s, nil, diagnosis{Kind: topology.SituationUnmounted})
		}
		return
	}
	old, replaces := w.drives.recordedDrive(t, s)
	if id, was := w.retiredHere(t, s); was && !replaces {
		w.drives.release(s, id)
		return
	}
	if !replaces && w.inheritRecord(ctx, t, s) {
		return
	}
	if replaces && old.State != topology.DriveDown {
		poke(w.poked) // recorded first, replaced then
		return
	}
	if replaces && w.isInherited(t, &old) && w.mayLackMount(s) { // t can be newer than drives.json, by which checkSlot has judged
		w.setOccupied(ctx, s, drive.Empty, topology.Situation{Kind: topology.SituationUnmounted})
		return
	}
	if replaces && old.Leaving {
		w.drives.setProblem(s, nil, "is empty and being retired, so cairn creates no new drive there. To create one, run %s",
			replaceCommand(&w.cfg, s.Path))
		return
	}
	w.mu.Lock()
	r := w.drives.reg.find(old.ID)
	// It was emptied under this process, or, where there is no other node, on the disk of the data directory, which is
	// here.
	emptied := s.id == old.ID || w.cfg.Cluster == nil && r != nil && r.MountedAt != "" && !r.Apart
	w.mu.Unlock()
	if replaces && !emptied && !w.lease.peerStatesSettled() {
		return
	}
	pgs, groups := plan.LastCopies(t, old.ID)
	if replaces && !emptied && (groups > 0 || (pgs > 0 && !w.isDispensableThrottled(ctx, t, s, &old))) {
		w.drives.setProblem(s, nil, "is empty, but may have had the last copies of some data. Bring it back, or the other drives that "+
			"are down. To give up that data, run %s", replaceCommand(&w.cfg, s.Path, "--force"))
		return
	}
	w.createDrive(s, t)
}

// retiredHere returns a drive that was retired from a slot. Its directory may be a mount point on the system disk now.
// The drives of an earlier node with the same name do not count: this data directory has never started them.
func (w *slotWatcher) retiredHere(t *topology.Topology, s *slot) (storage.DriveID, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.drives.reg.Drives {
		if r.Path == s.name && (r.Starts > 0 || w.cfg.Cluster == nil) && retired(t, r.ID) {
			return r.ID, true
		}
	}
	return storage.DriveID{}, false
}

// isDispensableThrottled is isDispensable for a slot that waits. That reads all metadata, so it is tried only now
// and then.
func (w *slotWatcher) isDispensableThrottled(ctx context.Context, t *topology.Topology, s *slot, old *topology.Drive) bool {
	const every = 10 * time.Minute
	if time.Since(s.rowsRead) < every {
		return false
	}
	s.rowsRead = time.Now()
	return w.isDispensable(ctx, t, old)
}

// mountAwaited reports whether a drive belongs in the slot and nothing is known yet of why it is not there.
func (w *slotWatcher) mountAwaited(s *slot) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return s.problem == "" && w.drives.reg.hasSlot(s.name)
}

const nodeLeavingFormat = "node %s is leaving the cluster, so it gets no new drive. To keep the node, run 'cairn cluster leave %[1]s --cancel'"

// createDrive creates a new drive in an empty directory, in place of the one recorded there.
func (w *slotWatcher) createDrive(s *slot, t *topology.Topology) {
	if t.Nodes[w.cfg.Node].Leaving {
		w.drives.setProblem(s, nil, nodeLeavingFormat, w.cfg.Node)
		return
	}
	id, err := w.newID()
	if err != nil {
		w.drives.setProblem(s, nil, "%v", err)
		return
	}
	zone := w.drives.zoneOfDrive(s, id)
	if zone == "" {
		w.drives.setProblem(s, nil, needsZoneText)
		return
	}
	ident := drive.Identity{Format: int(t.Format), StoreID: t.StoreID, DriveID: id, Node: string(w.cfg.Node), Zone: string(zone), Path: s.name}
	if err := drive.Format(w.cfg.FS, s.Path, ident); err != nil {
		w.failOpen(s, err)
		return
	}
	w.log.Info("created new drive in empty directory", "drive", storage.DriveID(id).Short(), "path", s.Path)
	w.addNewDrive(s, t, ident)
}

// leaderWaitTimeout is how long a drive that came back waits for a leader of the system group. There may be none
// without this drive.
const leaderWaitTimeout = 2 * time.Second

// handleFormatted opens a drive that came back, or says why not.
func (w *slotWatcher) handleFormatted(ctx context.Context, s *slot, ident drive.Identity) {
	if s.backoff.waiting() {
		return
	}
	asking, cancel := context.WithTimeout(ctx, leaderWaitTimeout)
	t, err := w.view.readTopology(asking)
	cancel()
	if err != nil {
		// Without a leader, no drive joins. But a majority may need this one, so it is opened if a start would open it.
		t = w.view.Topology()
	}
	rec, known := t.Drives[ident.DriveID]
	w.mu.Lock()
	fail := s.fail
	stays := fail != nil && s.ident == ident && !s.gone && causeOf(fail).maxTicks == 0
	reg := registry{Drives: slices.Clone(w.drives.reg.Drives)}
	w.mu.Unlock()
	local := reg.find(ident.DriveID)
	path, zone := cmp.Or(rec.Path, ident.Path), cmp.Or(rec.Zone, topology.Zone(ident.Zone))
	switch {
	case ident.StoreID == t.StoreID && retired(t, ident.DriveID):
		w.drives.release(s, ident.DriveID)
	case ident.StoreID == t.StoreID && known && rec.State == topology.DriveRemoved && rec.Node == w.cfg.Node:
		w.readmitReplaced(ctx, s, t, ident)
	case stays && !known:
		return // its problem is reported already
	case ident.StoreID != w.drives.StoreID():
		w.setOccupied(ctx, s, drive.Formatted, topology.Situation{Kind: topology.SituationOtherStore})
	case movedToOtherZone(&w.cfg, s.Slot, path, zone, reg.Drives):
		w.drives.setProblem(s, nil, "%s", otherZoneText(&w.cfg, slotZone(&w.cfg, s.Slot, reg.Drives), zone, path))
	case otherNodeText(&w.cfg, s.Path, ident) != "":
		w.drives.setProblem(s, nil, "%s", otherNodeText(&w.cfg, s.Path, ident))
	case w.drives.openElsewhere(ident.DriveID, s) && !w.drives.isStillInPlace(ident.DriveID):
		return // the two have changed places, and the other slot finds that out now
	case w.drives.openElsewhere(ident.DriveID, s):
		w.drives.setProblem(s, nil, "is a copy of a drive that is in use elsewhere. Empty the directory")
	case known && rec.Node != w.cfg.Node:
		w.drives.setProblem(s, nil, "holds a drive of node %s. Put it back there", rec.Node)
	case stays:
		w.readmitImage(ctx, s, t, err == nil, ident, "holds an old image or a copy")
	case local != nil && ident.Starts < local.Starts && known:
		w.readmitImage(ctx, s, t, err == nil, ident, oldImageText(ident, local.Starts))
	case local != nil && ident.Starts < local.Starts && err != nil: // only the leader's list proves that a drive is unknown
		w.drives.setProblem(s, nil, "%s. Keep it, because it may have the last copy of the metadata. Bring back the other drives, or this one in its latest state", oldImageText(ident, local.Starts))
	case local != nil && ident.Starts < local.Starts:
		w.drives.setProblem(s, nil, "%s. The drive was never in use: %s sets it aside and creates a new drive there", oldImageText(ident, local.Starts), replaceCommand(&w.cfg, s.Path))
	case !known && err != nil && local.holdReason(ident) != "":
		w.drives.setProblem(s, nil, "%s", local.holdReason(ident))
	case !known && err == nil:
		if old, ok := w.drives.recordedDrive(t, s); ok && old.State != topology.DriveDown {
			poke(w.poked)
			return
		}
		w.addNewDrive(s, t, ident)
	default:
		_, groups := plan.LastCopies(t, ident.DriveID)
		s.replaceable.Store(err == nil && groups == 0 && rec.State == topology.DriveDown && w.lease.peerStatesSettled())
		defer s.replaceable.Store(false)
		w.reopen(s, ident)
	}
}

// reopen opens a drive that the store knows.
func (w *slotWatcher) reopen(s *slot, ident drive.Identity) {
	if err := w.drives.openSlot(s, ident); err != nil {
		w.failOpen(s, err)
		return
	}
	w.log.Info("a drive is back", "drive", ident.DriveID.Short(), "path", s.Path)
	poke(w.poked)
}

// addNewDrive opens a formatted drive that the system group does not know and has it recorded.
func (w *slotWatcher) addNewDrive(s *slot, t *topology.Topology, ident drive.Identity) {
	if err := w.drives.openSlot(s, ident); err != nil {
		w.failOpen(s, err)
		return
	}
	s.emptyChecks = 0
	w.mu.Lock()
	row := w.drives.driveRow(s, s.ident)
	w.mu.Unlock()
	cmd := &metapb.SysCommand{Op: &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: row}}}
	if old, ok := w.drives.recordedDrive(t, s); ok {
		cmd.Op = &metapb.SysCommand_ReplaceDrive{ReplaceDrive: &metapb.ReplaceDriveOp{Old: old.ID[:], New: row}}
	}
	w.drives.setPending(s, cmd)
	poke(w.poked)
}

// failOpen notes that the drive in the slot could not be opened. It is tried again later.
func (w *slotWatcher) failOpen(s *slot, err error) {
	if isSuperseded(err) {
		w.drives.setProblem(s, nil, "%v", err)
		s.backoff.at = time.Now().Add(w.cfg.Tick / 2) // a longer pause would miss the proof
		return
	}
	s.backoff.recordFailure(err, false, w.cfg.Tick)
	var failure error
	if vfsx.IsNoSpace(err) {
		failure = err // the next attempt frees the ballast
	}
	w.drives.setSituation(s, failure, diagnose(err))
}

// updateUsage reads the usage of the drive in a slot. It must be called in the slot's loop, because it accesses the
// file system.
func (w *slotWatcher) updateUsage(s *slot, d *drive.Drive) {
	free, reserve, err := d.Space()
	if err != nil {
		return // a write will report the error
	}
	if usage, err := d.DiskUsage(); err == nil {
		space, t := placement.Space{Total: int64(usage.TotalBytes), Free: max(0, free-reserve), Speed: s.speedOf(d.ID()), Resting: d.Resting()}, w.view.Topology()
		w.mu.Lock()
		space.Disk = string(s.disks)
		w.mu.Unlock()
		w.view.spaces.update(placement.Spaces{d.ID(): space.WithHeadroom(t, t.Drives[d.ID()].Label)})
	}
}
