package controller

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// fence returns the file system with which a drive is opened, and ends all changes through the one that it had before.
// The stores of a failed drive are abandoned, not closed, so their calls may still run. The caller holds the drive's
// lock. Error: Timeout (such a call has not returned yet).
func (ld *localDrives) fence(fsys vfsx.FS, dir string, id storage.DriveID) (vfsx.FS, error) {
	if old, ok := ld.fences.Load(id); ok && !old.(*vfsx.Fence).Close() {
		return nil, errs.New(errs.Timeout, "open", dir, "the drive has not completed a change from before its failure")
	}
	f := &vfsx.Fence{}
	ld.fences.Store(id, f)
	return f.Wrap(fsys), nil
}

// openFound opens the formatted drives, side by side. One that fails to open is left to its loop, as if it had failed in
// use (failureCauses). Only another process on a drive ends the start of an existing store.
func (ld *localDrives) openFound(state *StartupState) error {
	if err := ld.loadGeneration(state); err != nil {
		return err
	}
	ld.mu.Lock() // other nodes may ask already
	ld.reg.StoreID, ld.bootstrapping = state.StoreID, state.intent != nil
	if state.registry != nil {
		ld.reg = *state.registry
		ld.sealed = topology.Format(state.registry.Format)
		if state.registry.Tried == int(topology.FormatNewest) {
			ld.priorTrialTime = time.Duration(state.registry.TriedS) * time.Second
		}
	}
	ld.reg.Format = int(max(state.namedFormat(), topology.FormatOldest)) // step 2 of package upgrade
	ld.mu.Unlock()
	var wg sync.WaitGroup
	failed := make([]error, len(ld.slots))
	var openings openings
	dispensable := func() bool { return openings.lastLags(ld.cfg.HangAfter) && ld.enoughAreOpen(state.registry) }
	for i, s := range ld.slots {
		f := state.Slots[i]
		if !ld.mayOpen(s) {
			continue
		}
		if f.Err != nil {
			ld.setSituation(s, f.Err, diagnose(f.Err))
			continue
		}
		if f.HoldReason != "" {
			ld.setProblem(s, nil, "%s", f.HoldReason)
			continue
		}
		if f.State != drive.Formatted {
			continue
		}
		openings.add(1)
		wg.Go(func() {
			defer openings.add(-1)
			if ld.cfg.isPair() && len(ld.slots) == 2 && s.entered.Load() != nil { // another generation vouches for nothing
				ld.cfg.Groups.LoadVoucher(f.Identity.DriveID, ld.cfg.FS, s.Path)
			}
			if err := ld.openSlotUnless(s, f.Identity, dispensable); isSuperseded(err) {
				state.Slots[i].superseded = true
				ld.setProblem(s, nil, "%v", err)
			} else if failed[i] = err; err != nil {
				s.backoff.recordFailure(failed[i], false, ld.cfg.Tick)
				ld.setSituation(s, failed[i], diagnose(failed[i]))
			}
		})
	}
	wg.Wait()
	for _, err := range failed {
		if err != nil && ((errs.Is(err, errs.Busy) && !vfsx.IsShortage(err)) || state.intent != nil) {
			return err // another store's, or no store yet
		}
	}
	return nil
}

// openings counts the drives that a start is opening.
type openings struct {
	mu      sync.Mutex
	running int
	changed time.Time
}

func (o *openings) add(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.running, o.changed = o.running+n, time.Now()
}

// lastLags reports whether a single drive has been left for some time. The start does not know the layout of the data
// yet, so it cannot tell whether reads would work without several.
func (o *openings) lastLags(by time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.running == 1 && time.Since(o.changed) >= by
}

// enoughAreOpen reports whether the metadata can serve from the open drives. A single voter is not enough, because the
// other drive may be newer (see mayLackNewerDrive).
func (ld *localDrives) enoughAreOpen(reg *registry) bool {
	open := map[string]bool{}
	for id := range *ld.stores.Load() {
		open[id.String()] = ld.cfg.Groups.Rejected(id) == nil
	}
	needsMore := func(g groupRecord) bool { return len(g.Voters) == 1 || g.lacksMajority(open) }
	return reg != nil && len(open) > 0 && (ld.cfg.Cluster != nil || !slices.ContainsFunc(reg.Groups, needsMore))
}

// mayOpen reports whether the drive in a slot is to be opened now: it is not open, nor being opened, and did not fail
// just now.
func (ld *localDrives) mayOpen(s *slot) bool {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if s.closing != nil {
		select {
		case <-s.closing:
		default:
			return false
		}
	}
	return s.drv == nil && !s.backoff.waiting()
}

// checkOpenQuorum finds out whether the drives that are open now are too few.
func (ld *localDrives) checkOpenQuorum(state *StartupState) {
	open := map[string]bool{}
	ld.mu.Lock()
	for i, s := range ld.slots {
		switch {
		case s.drv == nil && state.Slots[i].superseded:
			state.Slots[i].HoldReason = s.problem
		case s.drv == nil:
			state.Slots[i].problem = s.problem
		case ld.cfg.Groups.Rejected(s.id) != nil:
			state.Slots[i].HoldReason = "holds an old image, which lacks changes that another drive has seen"
		default:
			open[s.id.String()] = true
		}
	}
	vouched := slices.ContainsFunc(ld.slots, func(s *slot) bool { return s.drv != nil && ld.cfg.Groups.IsVouchedFor(s.id) })
	ld.mu.Unlock()
	if !vouched { // otherwise, one of two drives continues alone
		state.checkQuorum(&ld.cfg, open)
	}
}

// prepareDir creates a drive's directory if it is missing and may be created, and checks that it is writable.
func (ld *localDrives) prepareDir(s Slot) error {
	dir := s.Path
	if _, err := ld.cfg.FS.Stat(dir); s.Named && errors.Is(err, fs.ErrNotExist) {
		return errs.New(errs.InvalidArgument, "start", dir, missingDirText(dir))
	}
	err := vfsx.MakeDir(ld.cfg.FS, dir)
	if err == nil {
		err = probe(ld.cfg.FS, dir)
	}
	if isPermission(err) {
		return errs.Newf(errs.AccessDenied, "start", dir, "no permission to write there: check owner and mode, and the user that cairn runs as (%v)", err)
	}
	return errs.Wrap(errs.DriveFailed, "start", dir, err)
}

// openBlocking opens the formatted drive in the slot and passes it to the planes. The data plane sees it once the
// topology names it. Errors: Busy and AccessDenied (the lock), supersededError, and the errors of drive.Open and AddDrive.
func (ld *localDrives) openBlocking(s *slot, ident drive.Identity) (err error) {
	fsys, err := vfsx.Hold(ld.cfg.FS, s.Path)
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "open", s.Path, err)
	}
	defer func() {
		if err != nil {
			vfsx.Release(fsys)
		}
	}()
	ld.mu.Lock()
	full := vfsx.IsNoSpace(s.fail)
	ld.mu.Unlock()
	if full { // even the lock may need space
		_ = drive.FreeBallast(fsys, s.Path) // the next steps report the state of the disk
	}
	lock, err := lockDir(fsys, s.Path)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			lock.Close()
		}
	}()
	if err := checkSameDrive(fsys, s.Path, ident); err != nil {
		return err
	}
	if full {
		_ = multiraft.RemoveLeftovers(fsys, s.Path) // the next steps report the state of the stores
	}
	repairDriveFiles(fsys, ld.log, s.Path)
	fenced, err := ld.fence(fsys, s.Path, ident.DriveID)
	if err != nil {
		return err
	}
	fsys = fenced
	ld.detectMedium(s)
	cfg := drive.Config{FS: fsys, Dir: s.Path, Rotating: s.Label.Rotating(), Full: full, Logger: ld.log}
	if ld.cfg.Drive != nil {
		ld.cfg.Drive(&cfg)
	}
	if err := ld.probeAfterFailure(fsys, s, &cfg); err != nil {
		return err
	}
	ld.adoptLaterDrive(fsys, s, ident)
	node := ld.generations.record.Load()
	if ld.generations.rejoining.Load() {
		return errGenerationChanged
	}
	keep, err := ld.enterDrive(fsys, s, ident, node)
	if err != nil {
		return err
	}
	ident.Starts++
	ident.Era = max(ident.Era, ld.generations.earlier.Load().Restored)        // outlasts the drives of that time
	ident.Zone = cmp.Or(string(ld.zoneOfDrive(s, ident.DriveID)), ident.Zone) // drive.json cannot change while the drive is open
	ident.Format = max(ident.Format, int(ld.localFormatSupport().sealed), int(topology.FormatOldest))
	if ld.dataDirMount != "" {
		ident.DataDir, ident.DataDirMount = ld.cfg.DataDir, ld.dataDirMount
	}
	if err := drive.WriteIdentity(fsys, s.Path, ident); err != nil {
		return err
	}
	ld.recordLocally(s, ident)
	cfg.Identity, cfg.OnFail = ident, func(error) { poke(s.poke) }
	cfg.OnWake = func(cause storage.WakeCause) { ld.rest.wakePartners(ident.DriveID, cause) }
	ld.hasHardDisks.CompareAndSwap(false, cfg.Rotating)
	d, err := drive.Open(cfg)
	if err != nil {
		return err
	}
	if err := ld.addToGroups(s, ident, d, keep); err != nil {
		d.Close()
		return err
	}
	if len(keep) > 0 {
		err = writeGeneration(fsys, s.Path, *node)
	}
	ld.mu.Lock()
	if ld.generations.record.Load() != node || ld.generations.rejoining.Load() {
		err = errGenerationChanged
	}
	if ld.closed || s.openAbandoned { // Close or the start did not wait any longer
		err = errs.New(errs.Closed, "open", s.Path, "")
	}
	if err != nil {
		ld.mu.Unlock()
		<-ld.cfg.Groups.DropDrive(ident.DriveID)
		d.Close()
		return err
	}
	s.setOpen(d, ident, lock)
	s.superseded.Store(nil)
	s.permit.Store(nil)
	ld.mu.Unlock()
	ld.logOnce("slot "+s.name, slog.LevelInfo, "")
	// A drive accepts appends only for groups whose epoch it has received since its start. No client writes to it yet, so
	// there is time; later changes follow under the lock.
	ld.pushEpochs(ld.view.Topology(), []*slot{s}, firstEpochTimeout)
	ld.publishing <- struct{}{}
	defer func() { <-ld.publishing }()
	ld.pushEpochs(ld.view.Topology(), []*slot{s}, ld.cfg.EpochWait)
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if s.drv != d {
		return nil // failed already
	}
	ld.changeStores(func(open map[storage.DriveID]*drive.Drive) { open[ident.DriveID] = d })
	s.backoff.opened = time.Now()
	return nil
}

// setOpen gives the slot a drive that was just opened. The caller holds env.mu.
func (s *slot) setOpen(d *drive.Drive, ident drive.Identity, lock io.Closer) {
	s.drv, s.id, s.ident, s.lock, s.raft = d, ident.DriveID, ident, lock, true
	s.epochs = map[storage.PGID]storage.Epoch{}
	s.fail, s.gone, s.problem, s.released, s.oldImage = nil, false, "", false, false
	s.diagnosis = diagnosis{}
	s.start, s.late, s.pending = startCommand(ident), false, nil
	if s.checkStartedAt.Load() != 0 {
		s.checkStartedAt.Store(time.Now().UnixNano()) // that it took long to open says nothing of the drive now
	}
}

// checkSameDrive returns an error unless a directory has the drive that was found there.
func checkSameDrive(fsys vfsx.FS, path string, found drive.Identity) error {
	now, err := drive.ReadIdentity(fsys, path)
	if err == nil && (now.DriveID != found.DriveID || now.Starts != found.Starts) {
		return errs.New(errs.Gone, "open", path, "another drive has taken its place")
	}
	return err
}

// openSlot is openBlocking, but does not wait for a drive that hangs: it returns Timeout, and the slot's loop opens the
// drive when it responds. It waits for a drive that is recovering from a crash, but not longer than StartTimeout.
func (ld *localDrives) openSlot(s *slot, ident drive.Identity) error {
	return ld.openSlotUnless(s, ident, func() bool { return false })
}

// openSlotUnless is openSlot, but also stops waiting for a drive that has become dispensable.
func (ld *localDrives) openSlotUnless(s *slot, ident drive.Identity, dispensable func() bool) error {
	began, opened, ended := time.Now(), make(chan error, 1), make(chan struct{})
	ld.closes.Go(func() {
		opened <- ld.openBlocking(s, ident)
		ld.mu.Lock()
		s.openAbandoned = false
		ld.mu.Unlock()
		close(ended)
		poke(s.poke)
	})
	for {
		select {
		case err := <-opened:
			return err
		case <-time.After(ld.cfg.HangAfter / 2):
		}
		why := "the drive does not respond"
		ld.mu.Lock()
		spinsUp := s.Label.Rotating() && time.Since(began) < storage.WakeTimeout // caches may have answered all reads so far
		ld.mu.Unlock()
		if spinsUp || ld.responds(s) {
			if time.Since(began) < ld.cfg.StartTimeout && !dispensable() {
				continue
			}
			why = "it still does not respond, or is being checked after a crash"
		}
		ld.mu.Lock()
		open := s.drv != nil
		if !open {
			s.openAbandoned, s.closing = true, ended
		}
		ld.mu.Unlock()
		if !open {
			ld.cfg.Groups.DropDrive(ident.DriveID)
			return errs.New(errs.Timeout, "open", s.Path, why)
		}
	}
}

// responds reports whether the drive in a slot carries out what its opening needs.
func (ld *localDrives) responds(s *slot) bool {
	answer := make(chan error, 1)
	go func() { // it ends when the drive responds
		if _, _, err := drive.Inspect(ld.cfg.FS, s.Path); hasKind(err, errs.Timeout) {
			answer <- err
			return
		}
		answer <- drive.Try(ld.cfg.FS, s.Path, 0)
	}()
	select {
	case err := <-answer:
		return !hasKind(err, errs.Timeout) // any other error is a response
	case <-time.After(ld.cfg.HangAfter / 2):
		return false
	}
}

// probeAfterFailure checks, before the drive of a slot is opened again after a failure, whether it can be written and
// read. A drive that failed for want of space needs a quarter of its ballast, or without one an eighth of its reserve.
// With less, its metadata would fail again.
func (ld *localDrives) probeAfterFailure(fsys vfsx.FS, s *slot, cfg *drive.Config) error {
	ld.mu.Lock()
	err := s.fail
	ld.mu.Unlock()
	if err == nil {
		return nil
	}
	if !vfsx.IsNoSpace(err) {
		return drive.Try(fsys, s.Path, 0)
	}
	return drive.Try(fsys, s.Path, cmp.Or(cfg.BallastBytes/4, cfg.ReserveBytes/8))
}

// startCommand is what records a drive's start.
func startCommand(ident drive.Identity) *metapb.SysCommand {
	return &metapb.SysCommand{Op: &metapb.SysCommand_DriveStarted{DriveStarted: &metapb.DriveStartedOp{Drive: ident.DriveID[:], Starts: ident.Starts}}}
}

// changeStores replaces the map of open drives by a changed copy. The caller holds mu.
func (ld *localDrives) changeStores(change func(map[storage.DriveID]*drive.Drive)) {
	open := maps.Clone(*ld.stores.Load())
	change(open)
	ld.stores.Store(&open)
}

// firstEpochTimeout is how long a drive that was just opened has to persist epochs.
const firstEpochTimeout = 5 * time.Second

// addToGroups passes the drive to the metadata plane, which sets damaged stores aside automatically. The group loop
// replaces their replicas.
func (ld *localDrives) addToGroups(s *slot, ident drive.Identity, d *drive.Drive, keep []topology.GroupID) error {
	s.rolledBack.Store(nil)
	ld.mu.Lock()
	witnessed := ld.reg.witnessedOf(ident.DriveID)
	ld.mu.Unlock()
	return ld.cfg.Groups.AddDrive(multiraft.Drive{
		ID: ident.DriveID, FS: d.FS(), Dir: s.Path, Rotating: s.Label.Rotating(),
		Space: d.Space, SnapshotCapacity: d.SnapshotCapacity, Duplicate: ld.cfg.Cluster == nil && len(ld.slots) == 1,
		Pair: ld.cfg.isPair(), CheckIdentity: d.RepairIdentity, KeepOnly: keep, Replaceable: s.replaceable.Load(), Witnessed: witnessed,
		Check: func() error {
			if err := d.Check(); !hasKind(err, errs.Foreign) {
				return err
			}
			return nil // an old image still works, so its stores can be closed instead of abandoned
		},
		RolledBack: func(why error, lost bool) {
			s.rolledBack.Store(&rollback{why, lost})
			poke(ld.poked)
		},
		Writes:       func() uint64 { return uint64(d.AppendedBytes()) },
		DefersWrites: func() bool { return ld.rest.defersWrites(s, d) },
		Fail: func(err error) {
			d.Fail(err)
			poke(s.poke)
		},
		SetBack: func(err error) {
			d.Fail(err) // its shards are as old as its metadata
			poke(s.poke)
		},
	})
}

// failSlot drops the slot's drive because of err. It does not block.
func (ld *localDrives) failSlot(s *slot, d *drive.Drive, err error) {
	if why := diagnose(err); ld.closeSlot(s, d, err, ld.cfg.describe(why.Situation)) {
		ld.setSituation(s, nil, why)
		poke(ld.poked)
	}
}

// closeSlot ends the use of the slot's drive, which failed with err unless that is nil. It returns false if the drive
// is no longer open there. It does not block.
func (ld *localDrives) closeSlot(s *slot, d *drive.Drive, err error, trouble string) bool {
	ld.mu.Lock()
	if s.drv != d || d == nil {
		ld.mu.Unlock()
		return false
	}
	id, lock, done := s.id, s.lock, make(chan struct{})
	s.drv, s.lock, s.raft, s.start, s.pending, s.epochs = nil, nil, false, nil, nil, nil
	s.fail, s.gone, s.closing, s.problem = err, false, done, trouble
	if err != nil {
		s.fails++
	}
	ld.changeStores(func(open map[storage.DriveID]*drive.Drive) {
		if open[id] == d {
			delete(open, id)
		}
	})
	ld.mu.Unlock()
	if err != nil {
		d.Fail(err)
	}
	dropped := ld.cfg.Groups.DropDrive(id)
	ld.closes.Go(func() {
		<-dropped // otherwise the next start of the drive would look to its metadata as if another drive had taken its place
		d.Close()
		lock.Close()
		close(done)
		poke(s.poke)
		vfsx.Release(d.FS()) // last, because closing a file can hang
	})
	return true
}

// release ends the use of a slot whose drive has left.
func (ld *localDrives) release(s *slot, id storage.DriveID) {
	text := fmt.Sprintf("%s. To create a new drive there instead, run %s", retiredText(id), replaceCommand(&ld.cfg, s.Path))
	ld.mu.Lock()
	d := s.drv
	s.released, s.problem, s.diagnosis = true, text, diagnosis{}
	ld.mu.Unlock()
	if d != nil {
		ld.closeSlot(s, d, nil, text)
	}
	ld.logOnce("slot "+s.name, slog.LevelWarn, text)
}

// closeAll closes the open drives. The metadata plane is closed already.
func (ld *localDrives) closeAll() {
	ld.mu.Lock()
	ld.stores.Store(&map[storage.DriveID]*drive.Drive{})
	for _, s := range ld.slots {
		if d := s.drv; d != nil {
			s.drv = nil
			lock := s.lock
			ld.closes.Go(func() {
				if cerr := d.Close(); cerr != nil && d.Failed() == nil {
					ld.log.Error("closing a drive", "drive", s.Path, "err", cerr)
				}
				lock.Close()
			})
		}
	}
	ld.mu.Unlock()
	done := make(chan struct{})
	go func() { ld.closes.Wait(); close(done) }() // a hung drive may keep it
	ld.waitBounded(done, "drives")
}

// abandonAll closes all drives for good, and gives text as the reason why the node is not ready.
func (ld *localDrives) abandonAll(text string) {
	ld.mu.Lock()
	ld.lease.refusal = text
	for _, s := range ld.slots {
		s.released = true
	}
	ld.mu.Unlock()
	ld.logErrorOnce("session", text)
	for _, s := range ld.slots {
		ld.mu.Lock()
		d := s.drv
		ld.mu.Unlock()
		ld.closeSlot(s, d, nil, text)
	}
}

// retiredText is for people who have a retired drive configured.
func retiredText(id storage.DriveID) string {
	return fmt.Sprintf("drive %s was retired: take it out of the configuration. %s", id.Short(), keepRemovedData)
}
