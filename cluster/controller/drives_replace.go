package controller

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// readmitReplaced readmits a replaced drive, because it may have the last copies of some data. The drive takes back its
// slot and its positions, and resync compares it with the others. The drive that had them meanwhile may return in the
// same way. Its metadata replicas are no longer members of their groups, and are removed like all such replicas.
func (w *slotWatcher) readmitReplaced(ctx context.Context, s *slot, t *topology.Topology, ident drive.Identity) {
	if was := t.Drives[ident.DriveID].Path; was != s.name {
		w.drives.setProblem(s, nil, "holds a drive that was replaced: put it back in its place, %s, so that cairn can compare its data",
			w.cfg.slotPath(was))
		return
	}
	op := &metapb.ReturnDriveOp{Drive: ident.DriveID[:], Path: s.name}
	if other, ok := w.drives.recordedDrive(t, s); ok {
		if other.State != topology.DriveDown {
			poke(w.poked) // recorded as down first
			return
		}
		op.Instead = other.ID[:]
	}
	if _, err := w.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ReturnDrive{ReturnDrive: op}}); err != nil {
		w.failOpen(s, err)
		return
	}
	w.log.Warn("replaced drive is back, comparing its data with other drives", "drive", ident.DriveID.Short(), "path", s.Path)
	w.mu.Lock()
	s.fail = nil
	w.mu.Unlock()
	w.drives.refresh(ctx)
	poke(s.poke)
}

// replaceRequest is an operator's request to replace the contents of a slot's directory with a new drive.
type replaceRequest struct {
	force  bool
	dryRun bool // only describe the effect
	result chan<- replaceResult
}

type replaceResult struct {
	message string
	err     error
}

// replaceWait is how long ReplaceDrive waits for a slot that is busy: with a look at a slow disk, or until its drive is
// recorded as down.
const replaceWait = 20 * time.Second

// sendReplaceRequest passes the operator's request to the slot's loop, and repeats it while the loop returns Busy.
func (ld *localDrives) sendReplaceRequest(ctx context.Context, s *slot, r replaceRequest) (string, error) {
	err := error(errs.Newf(errs.Unavailable, "replace", s.Path, "the disk does not respond: try again"))
	for {
		answer := make(chan replaceResult, 1)
		r.result = answer
		select {
		case s.replaceRequests <- r:
		case <-ctx.Done():
			return "", err
		}
		select {
		case a := <-answer:
			if !errs.Is(a.err, errs.Busy) {
				return a.message, a.err
			}
			err = errs.Newf(errs.Unavailable, "replace", s.Path, "%v", a.err)
		case <-ctx.Done():
			return "", err
		}
		if !retry.Sleep(ctx, ld.cfg.Tick) {
			return "", err
		}
	}
}

// handleReplace does in the slot's loop what ReplaceDrive says. Busy: ask again.
func (w *slotWatcher) handleReplace(ctx context.Context, s *slot, r replaceRequest) (string, error) {
	bad := func(kind errs.Kind, format string, args ...any) (string, error) {
		return "", errs.Newf(kind, "replace", s.Path, format, args...)
	}
	w.mu.Lock()
	d := s.drv
	w.mu.Unlock()
	if d != nil && d.Resting() && d.Wake(ctx, storage.WakeOperator) != nil { // its disk may have been exchanged
		w.checkSlot(ctx, s)
	}
	w.mu.Lock()
	open, closing := s.drv != nil, s.closing
	w.mu.Unlock()
	if open {
		return bad(errs.Conflict, "the drive there works: there is nothing to replace")
	}
	if closing != nil {
		select {
		case <-closing:
		default:
			return bad(errs.Busy, "the disk that failed there has not finished a request yet. If it hangs, disconnect it or restart the machine")
		}
	}
	t, err := w.view.readTopology(ctx)
	if err != nil {
		return "", err
	}
	if node := w.cfg.Node; t.Nodes[node].Leaving {
		return bad(errs.Conflict, nodeLeavingFormat, node)
	}
	old, replaces := w.drives.recordedDrive(t, s)
	if replaces && old.State != topology.DriveDown {
		poke(w.poked)
		return bad(errs.Busy, "the previous drive is not recorded as down yet")
	}
	if replaces && !r.force && !w.lease.peerStatesSettled() {
		return bad(errs.Busy, "the node has only just found the cluster, and others that failed together with it may not be recorded as down yet")
	}
	found, _, err := drive.Inspect(w.cfg.FS, s.Path)
	switch {
	case err != nil && !errs.Is(err, errs.Corrupt) && !errs.Is(err, errs.InvalidArgument):
		return bad(errs.DriveFailed, "the directory cannot be read, so no drive can be created there: put another disk there first (%v)", err)
	case found == drive.Missing && err == nil:
		return bad(errs.NotFound, "directory does not exist: mount a disk there, or create the directory")
	}
	if w.drives.zoneOfDrive(s, old.ID) == "" {
		return bad(errs.Conflict, needsZoneText)
	}
	why := w.describeDataLoss(ctx, t, s, old, found)
	if r.dryRun {
		return planText(t, s, old, why), nil
	}
	if why != "" && !r.force {
		return bad(errs.Conflict, "%s; --force does it anyway", why)
	}
	aside, err := drive.PutAside(w.cfg.FS, s.Path, w.cfg.Now())
	if err != nil {
		return "", err
	}
	w.createDrive(s, t)
	w.mu.Lock()
	made, trouble := s.drv != nil, s.problem
	id := s.id
	w.mu.Unlock()
	if !made {
		return bad(errs.DriveFailed, "%s", trouble)
	}
	message := fmt.Sprintf("a new drive, %s, is being rebuilt at %s: 'cairn status' shows the progress", id.Short(), s.Path)
	if aside != "" {
		message += fmt.Sprintf(". The previous files are in %s: 'cairn status' shows how to free them", filepath.Join(s.Path, aside))
	}
	return message, nil
}

// planText describes the effect of replacing a drive.
func planText(t *topology.Topology, s *slot, old topology.Drive, obstacle string) string {
	places := 0
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			if id == old.ID && !old.ID.IsZero() {
				places++
			}
		}
	}
	text := fmt.Sprintf("cairn creates a new, empty drive at %s and moves the existing files to a subdirectory", s.Path)
	if places > 0 {
		text += fmt.Sprintf("\nit takes the %d positions in placement groups that drive %s had, and is rebuilt from the other drives; until then, their data is degraded", places, old.ID.Short())
	}
	if obstacle != "" {
		text += "\nIN THE WAY: " + obstacle
	}
	return text
}

// describeDataLoss says what may be lost if a new drive takes the place of old, the one recorded in the slot.
func (w *slotWatcher) describeDataLoss(ctx context.Context, t *topology.Topology, s *slot, old topology.Drive, found drive.State) string {
	pgs, groups := plan.LastCopies(t, old.ID)
	if found != drive.Empty {
		pgs += plan.UnreplicatedOn(t, old.ID)
	}
	if groups > 0 || (pgs > 0 && !w.isDispensable(ctx, t, &old)) {
		then := "bring back the drives that are down, and wait until all rebuilds have finished"
		if plan.IsNeededForRebuild(t, old.ID) {
			then = "other drives are being rebuilt and need this one: bring it back in its latest state"
		}
		return fmt.Sprintf("the previous drive %s may have the last copies of some data (placement groups: %d, metadata groups: %d): %s", old.ID.Short(), pgs, groups, then)
	}
	w.mu.Lock()
	reg := registry{Drives: append([]driveRecord(nil), w.drives.reg.Drives...)}
	w.mu.Unlock()
	if why, known := reg.unmounted(&w.cfg, s.name, s.Path); known {
		return why + ": mount the new disk first, or the drive fills the file system that contains the directory"
	}
	return ""
}

// isDispensable is onlyEmptyGroups for the drive that a slot had. After a recovery or restore, that may also have data
// without rows. The operator has done without such data only by putting this machine in the place of its predecessor.
func (w *slotWatcher) isDispensable(ctx context.Context, t *topology.Topology, old *topology.Drive) bool {
	return (t.KeepMS == 0 || w.isInherited(t, old)) && w.onlyEmptyGroups(ctx, t, old.ID)
}

// onlyEmptyGroups reports whether no row refers to the placement groups that depend on one of some drives.
func (e *env) onlyEmptyGroups(ctx context.Context, t *topology.Topology, ids ...storage.DriveID) bool {
	ctx, cancel := context.WithTimeout(ctx, replaceWait/2)
	defer cancel()
	var pgs []storage.PGID
	for _, pg := range t.PGs {
		one := *t
		one.PGs, one.Groups = map[storage.PGID]topology.PG{pg.ID: pg}, nil
		for _, id := range ids {
			if last, _ := plan.LastCopies(&one, id); last+plan.UnreplicatedOn(&one, id) > 0 {
				pgs = append(pgs, pg.ID)
				break
			}
		}
	}
	return e.cfg.Unreferenced != nil && e.cfg.Unreferenced(ctx, pgs)
}

// replaceAt passes a request to the slot with the given directory or recorded path.
func (ld *localDrives) replaceAt(ctx context.Context, path string, r replaceRequest) (string, error) {
	var paths []string
	for _, s := range ld.slots {
		if paths = append(paths, s.Path); path == s.name || filepath.Clean(path) == s.Path {
			return ld.sendReplaceRequest(ctx, s, r)
		}
	}
	return "", errs.Newf(errs.NotFound, "replace", "", "node %s has no drive at %s: there are %s", ld.cfg.Node, path, strings.Join(paths, ", "))
}
