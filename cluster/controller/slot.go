package controller

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/cluster/plan"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/pulse"
	"cairn/storage/vfsx"
)

// slot is a configured drive directory and its state. The fields below the line are guarded by Controller.mu, except
// for drv and trouble before the loops start.
type slot struct {
	Slot
	index int
	name  string        // as recorded
	poke  chan struct{} // wakes the slot's loop
	asked chan replaceRequest

	configured cluster.Label // the label that the operator has given

	empty   int          // consecutive checks that found the directory empty; slot loop only
	retries retries      // slot loop only
	since   atomic.Int64 // unix ns of the start of a check that has not ended; 0 is none

	rolledBack atomic.Pointer[rollback] // see recordRollback

	drv     *drive.Drive    // open; nil if not
	id      storage.DriveID // of drv, or of the drive that was open here last
	ident   drive.Identity
	medium  cluster.Label // detected below drv
	disk    string        // see placement.Space.Disk
	lock    io.Closer
	raft    bool                           // drv was handed to the metadata plane
	start   *metapb.SysCommand             // DriveStarted that is not recorded yet
	late    bool                           // a start got TooLate, so it is unknown whether it was recorded
	pending *metapb.SysCommand             // PutDrive or ReplaceDrive that is not recorded yet
	epochs  map[storage.PGID]storage.Epoch // that drv has persisted
	pace    pace                           // of drv; it has a lock of its own
	against compared                       // see outdo
	closing chan struct{}                  // closed when the drive that was open here last is closed
	fail    error                          // why that one failed
	gone    bool                           // since then the directory was seen without it
	fails   int                            // how many drives have failed here since the start of the process
	trouble string                         // why there is no drive, for people; empty if all is well
	last    storage.DriveID                // recorded in the slot last
	left    bool                           // that one was retired: the directory is left alone
	given   bool                           // the start continued without the drive while it was being opened

	rowsRead time.Time // see emptyByNow; only the slot's loop uses it
}

// openNow opens the formatted drive in the slot and passes it to the planes. The data plane sees it once the topology
// names it. Errors: Busy and AccessDenied (the lock), and the errors of drive.Open and AddDrive.
func (c *Controller) openNow(s *slot, ident drive.Identity) (err error) {
	fsys, err := vfsx.Hold(c.cfg.FS, s.Path)
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "open", s.Path, err)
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
	if fsys, err = c.fence(fsys, s.Path, ident.DriveID); err != nil {
		return err
	}
	c.detectMedium(s)
	cfg := drive.Config{FS: fsys, Dir: s.Path, Rotating: s.Label.Rotating(), Logger: c.log}
	if c.cfg.Drive != nil {
		c.cfg.Drive(&cfg)
	}
	if err := c.tryFailed(fsys, s, cfg.ReserveBytes); err != nil {
		return err
	}
	if err := c.enterEra(fsys, s, &ident); err != nil {
		return err
	}
	ident.Starts++
	ident.Zone = cmp.Or(string(c.zoneOfDrive(s, ident.DriveID)), ident.Zone) // drive.json cannot change while the drive is open
	ident.Format = max(ident.Format, int(c.ability().sealed))
	if err := drive.WriteIdentity(fsys, s.Path, ident); err != nil {
		return err
	}
	c.recordLocally(s, ident)
	cfg.Identity, cfg.OnFail = ident, func(error) { poke(s.poke) }
	d, err := drive.Open(cfg)
	if err != nil {
		return err
	}
	if err := c.addToGroups(s, ident, d); err != nil {
		d.Close()
		return err
	}
	c.mu.Lock()
	if c.mu.closed || s.given { // Close, or the start, did not wait any longer
		c.mu.Unlock()
		<-c.cfg.Groups.DropDrive(ident.DriveID)
		d.Close()
		return errs.New(errs.Closed, "open", s.Path, "")
	}
	s.drv, s.id, s.ident, s.lock, s.raft = d, ident.DriveID, ident, lock, true
	s.epochs = map[storage.PGID]storage.Epoch{}
	s.fail, s.gone, s.trouble, s.left = nil, false, "", false
	s.start, s.late, s.pending = startCommand(ident), false, nil
	if s.since.Load() != 0 {
		s.since.Store(time.Now().UnixNano()) // that it took long to open says nothing of the drive now
	}
	c.mu.Unlock()
	c.note("slot "+s.name, slog.LevelInfo, "")
	// A drive accepts appends only for groups whose epoch it has received since its start. No client writes to it yet, so
	// there is time; later changes follow under the lock.
	c.pushEpochs(c.Topology(), []*slot{s}, epochsFirst)
	c.publishing <- struct{}{}
	defer func() { <-c.publishing }()
	c.pushEpochs(c.Topology(), []*slot{s}, c.cfg.EpochWait)
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.drv != d {
		return nil // failed already
	}
	c.changeStores(func(open map[storage.DriveID]*drive.Drive) { open[ident.DriveID] = d })
	s.retries.opened = time.Now()
	return nil
}

// checkSameDrive returns an error unless a directory has the drive that was found there.
func checkSameDrive(fsys vfsx.FS, path string, found drive.Identity) error {
	now, err := drive.ReadIdentity(fsys, path)
	if err == nil && (now.DriveID != found.DriveID || now.Starts != found.Starts) {
		return errs.New(errs.Gone, "open", path, "another drive has taken its place")
	}
	return err
}

// openSlot is openNow, but does not wait for a drive that hangs: it returns Timeout, and the slot's loop opens the
// drive when it responds. It waits for a drive that is recovering from a crash, but not longer than StartTimeout.
func (c *Controller) openSlot(s *slot, ident drive.Identity) error {
	began, opened, ended := time.Now(), make(chan error, 1), make(chan struct{})
	c.closes.Go(func() {
		opened <- c.openNow(s, ident)
		c.mu.Lock()
		s.given = false
		c.mu.Unlock()
		close(ended)
		poke(s.poke)
	})
	for {
		select {
		case err := <-opened:
			return err
		case <-time.After(c.cfg.HangAfter / 2):
		}
		why := "the drive does not respond"
		if c.responds(s) {
			if time.Since(began) < c.cfg.StartTimeout {
				continue
			}
			why = "it still does not respond, or is being checked after a crash"
		}
		c.mu.Lock()
		open := s.drv != nil
		if !open {
			s.given, s.closing = true, ended
		}
		c.mu.Unlock()
		if !open {
			c.cfg.Groups.DropDrive(ident.DriveID)
			return errs.New(errs.Timeout, "open", s.Path, why)
		}
	}
}

// responds reports whether the drive in a slot carries out what its opening needs.
func (c *Controller) responds(s *slot) bool {
	answer := make(chan error, 1)
	go func() { // it ends when the drive responds
		if _, _, err := drive.Inspect(c.cfg.FS, s.Path); hasKind(err, errs.Timeout) {
			answer <- err
			return
		}
		answer <- drive.Try(c.cfg.FS, s.Path, 0)
	}()
	select {
	case err := <-answer:
		return !hasKind(err, errs.Timeout) // any other error is a response
	case <-time.After(c.cfg.HangAfter / 2):
		return false
	}
}

// tryFailed checks, before the drive of a slot is opened again after a failure, whether it can be written and read. A
// drive that failed for want of space needs an eighth of its reserve: with less, its metadata would take nothing.
func (c *Controller) tryFailed(fsys vfsx.FS, s *slot, reserve int64) error {
	c.mu.Lock()
	err := s.fail
	c.mu.Unlock()
	if err == nil {
		return nil
	}
	if !vfsx.IsNoSpace(err) {
		reserve = 0
	}
	return drive.Try(fsys, s.Path, reserve/8)
}

// startCommand is what records a drive's start.
func startCommand(ident drive.Identity) *metapb.SysCommand {
	return &metapb.SysCommand{Op: &metapb.SysCommand_DriveStarted{DriveStarted: &metapb.DriveStartedOp{Drive: ident.DriveID[:], Starts: ident.Starts}}}
}

// changeStores replaces the map of open drives by a changed copy. The caller holds c.mu.
func (c *Controller) changeStores(change func(map[storage.DriveID]*drive.Drive)) {
	open := maps.Clone(*c.stores.Load())
	change(open)
	c.stores.Store(&open)
}

// epochsFirst is how long a drive that was just opened has to persist epochs.
const epochsFirst = 5 * time.Second

// addToGroups passes the drive to the metadata plane, which sets damaged stores aside automatically. The group loop
// replaces their replicas.
func (c *Controller) addToGroups(s *slot, ident drive.Identity, d *drive.Drive) error {
	s.rolledBack.Store(nil)
	return c.cfg.Groups.AddDrive(multiraft.Drive{
		ID: ident.DriveID, FS: d.FS(), Dir: s.Path, Rotating: s.Label.Rotating(),
		Space: d.Space, Pair: c.cfg.isPair(),
		Check: func() error {
			if err := d.Check(); !hasKind(err, errs.Foreign) {
				return err
			}
			return nil // an old image still works, so its stores can be closed instead of abandoned
		},
		RolledBack: func(why error, lost bool) {
			s.rolledBack.Store(&rollback{why, lost})
			poke(c.poked)
		},
		Writes: func() uint64 { return uint64(d.AppendedBytes()) },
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

// recordLocally writes a drive's start counter into the registry, before the
// drive acts. While a new store is made there is no registry: its existence means that the store is complete.
func (c *Controller) recordLocally(s *slot, ident drive.Identity) {
	var stands record
	stands.stand(&c.cfg, s.Path)
	c.mu.Lock()
	reg := registry{Drives: slices.Clone(c.mu.reg.Drives)}
	r := reg.find(ident.DriveID)
	if r == nil {
		reg.Drives = append(reg.Drives, record{ID: ident.DriveID, IDText: ident.DriveID.String(), Zone: cluster.Zone(ident.Zone), State: cluster.DriveActive, Unrecorded: true})
		r = &reg.Drives[len(reg.Drives)-1]
	}
	r.Starts, r.Path = max(r.Starts, ident.Starts), s.name
	r.Mount, r.MountedAt, r.Apart = stands.Mount, stands.MountedAt, stands.Apart
	c.mu.reg.Drives = reg.Drives
	making := c.mu.making
	c.mu.Unlock()
	if !making {
		c.writeRegistry()
	}
}

// failSlot drops the slot's drive because of err. It does not block.
func (c *Controller) failSlot(s *slot, d *drive.Drive, err error) {
	trouble := troubleText(&c.cfg, s.Path, "failed", err)
	if c.closeSlot(s, d, err, trouble) {
		c.note("slot "+s.name, slog.LevelError, trouble)
		poke(c.poked)
	}
}

// closeSlot ends the use of the slot's drive, which failed with err unless that is nil. It returns false if the drive
// is no longer open there. It does not block.
func (c *Controller) closeSlot(s *slot, d *drive.Drive, err error, trouble string) bool {
	c.mu.Lock()
	if s.drv != d || d == nil {
		c.mu.Unlock()
		return false
	}
	id, lock, done := s.id, s.lock, make(chan struct{})
	s.drv, s.lock, s.raft, s.start, s.pending, s.epochs = nil, nil, false, nil, nil, nil
	s.fail, s.gone, s.closing, s.trouble = err, false, done, trouble
	if err != nil {
		s.fails++
	}
	c.changeStores(func(open map[storage.DriveID]*drive.Drive) {
		if open[id] == d {
			delete(open, id)
		}
	})
	c.mu.Unlock()
	if err != nil {
		d.Fail(err)
	}
	dropped := c.cfg.Groups.DropDrive(id)
	c.closes.Go(func() {
		<-dropped // otherwise the next start of the drive would look to its metadata as if another drive had taken its place
		d.Close()
		lock.Close()
		close(done)
		poke(s.poke)
	})
	return true
}

func (c *Controller) setTrouble(s *slot, err error, format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	c.mu.Lock()
	s.trouble = line
	if err != nil {
		s.fail = err
	}
	c.mu.Unlock()
	c.note("slot "+s.name, slog.LevelError, line)
}

// watchSlot is a slot's loop: all input and output on the directory happens here.
func (c *Controller) watchSlot(ctx context.Context, s *slot) {
	timer := time.NewTimer(pulse.After(c.cfg.Tick))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-s.poke:
		case r := <-s.asked:
			told, err := c.replaceHere(ctx, s, r)
			r.answer <- replaceAnswer{told, err} // has room for it
			continue
		}
		c.step(ctx, s)
		timer.Reset(pulse.After(c.cfg.Tick))
	}
}

// step looks at the slot once.
func (c *Controller) step(ctx context.Context, s *slot) {
	c.mu.Lock()
	d, closing, left := s.drv, s.closing, s.left
	c.mu.Unlock()
	if left {
		return
	}
	s.since.Store(time.Now().UnixNano())
	defer s.since.Store(0)
	if d != nil {
		err := d.Failed()
		if err == nil {
			if err = d.Check(); err == nil {
				c.lookAtSpace(s, d)
			}
		}
		if err != nil {
			c.failSlot(s, d, err)
		}
		return
	}
	if closing != nil {
		select {
		case <-closing:
		default:
			return // the old one still holds its files
		}
	}
	c.mu.Lock()
	reg := registry{Drives: slices.Clone(c.mu.reg.Drives)}
	fails, fail := s.fails, s.fail
	c.mu.Unlock()
	if fails != s.retries.seen {
		s.retries.seen = fails
		s.retries.failed(fail, true, c.cfg.Tick)
	}
	f := look(&c.cfg, s.Slot, &reg)
	if vfsx.IsShortage(f.Err) {
		vfsx.LogResourceShortage(c.cfg.FS, c.log, f.Err)
		return // this says nothing about the directory: the next check does
	}
	if f.Err != nil || f.State != drive.Empty {
		s.empty = 0
	}
	if f.Err == nil && f.State != drive.Formatted {
		c.mu.Lock()
		s.gone = true
		c.mu.Unlock()
		s.retries.again()
	}
	switch {
	case f.Err != nil:
		c.setTrouble(s, nil, "%s", troubleText(&c.cfg, s.Path, "cannot be read", f.Err))
	case f.Unmount:
		c.setTrouble(s, nil, "the directory is empty, and %s: mount the disk. If that is lost, put another one there and rebuild the drive with %s", f.why, replaceCommand(&c.cfg, s.Path))
	case f.State == drive.Missing:
		c.stepMissing(s)
	case f.State == drive.ForeignFiles:
		c.setTrouble(s, nil, "%s", foreignFiles(&c.cfg, s.Path))
	case f.State == drive.Empty:
		if s.empty++; s.empty < 2 {
			return
		}
		c.stepEmpty(ctx, s)
	default:
		c.stepFormatted(ctx, s, f.Identity)
	}
}

// stepMissing creates the directory of a slot that never had a drive, if that is allowed.
func (c *Controller) stepMissing(s *slot) {
	if _, ok := c.recorded(c.Topology(), s); ok {
		c.setTrouble(s, nil, "the directory is missing: bring the drive back, or create an empty directory there to rebuild it")
		return
	}
	if s.Named {
		c.setTrouble(s, nil, "%s", missingFolder(s.Path))
		return
	}
	if _, err := c.cfg.FS.Stat(filepath.Dir(s.Path)); err != nil && !within(s.Path, c.cfg.DataDir) {
		c.setTrouble(s, nil, "neither the directory nor its parent exists: mount the disk")
		return
	}
	if err := c.prepareFolder(s.Slot); err != nil {
		c.setTrouble(s, nil, "the directory cannot be created: %v", err)
		return
	}
	poke(s.poke)
}

// recorded is the drive that the topology has in the slot, and that is not open in another one.
func (c *Controller) recorded(t *cluster.Topology, s *slot) (cluster.Drive, bool) {
	for _, d := range t.SortedDrives() {
		if d.Node == c.cfg.Node && d.Path == s.name && !c.openElsewhere(d.ID, s) {
			return d, true
		}
	}
	return cluster.Drive{}, false
}

func (c *Controller) openElsewhere(id storage.DriveID, s *slot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.slots {
		if o != s && o.drv != nil && o.id == id {
			return true
		}
	}
	return false
}

// stillThere checks whether an open drive is still in its directory; if not, it fails.
func (c *Controller) stillThere(id storage.DriveID) bool {
	d := (*c.stores.Load())[id]
	return d == nil || d.Check() == nil
}

// stepEmpty creates a new drive in an empty directory: an additional one, or a replacement for the one recorded there.
func (c *Controller) stepEmpty(ctx context.Context, s *slot) {
	if s.retries.rest() {
		return
	}
	t, err := c.readTopology(ctx)
	if err != nil { // no leader now: the directory waits
		if c.mountAwaited(s) {
			c.setTrouble(s, nil, "the directory is empty, although a drive of this store belongs there. If its disk is not mounted, mount it")
		}
		return
	}
	old, replaces := c.recorded(t, s)
	if replaces && old.State != cluster.DriveDown {
		poke(c.poked) // recorded first, replaced then
		return
	}
	if replaces && old.Leaving {
		c.setTrouble(s, nil, "the directory is empty, and drive %s, which was here, is being retired: cairn creates no new one here. If one is to take its place, %s", old.ID.Short(), replaceCommand(&c.cfg, s.Path))
		return
	}
	c.mu.Lock()
	r := c.mu.reg.find(old.ID)
	// It was emptied under this process, or, where there is no other node, on the disk of the data directory, which is
	// here.
	emptied := s.id == old.ID || c.cfg.Cluster == nil && r != nil && r.MountedAt != "" && !r.Apart
	c.mu.Unlock()
	if replaces && !emptied && !c.knowsOthers() {
		return
	}
	if pgs, groups := plan.LastCopies(t, old.ID); replaces && !emptied && (groups > 0 || pgs > 0 && !c.emptyByNow(ctx, t, s, old.ID)) {
		c.setTrouble(s, nil, "the directory is empty, and drive %s, which was here, may have the last copies of some data (%d placement groups, %d groups of metadata), because other drives are down or being rebuilt: bring them back. To give up permanently lost data, run %s",
			old.ID.Short(), pgs, groups, replaceCommand(&c.cfg, s.Path, "--force"))
		return
	}
	c.makeDrive(s, t)
}

// emptyByNow is onlyEmptyGroups for a slot that waits. That reads all metadata, so it is tried only now and then.
func (c *Controller) emptyByNow(ctx context.Context, t *cluster.Topology, s *slot, id storage.DriveID) bool {
	const every = 10 * time.Minute
	if time.Since(s.rowsRead) < every {
		return false
	}
	s.rowsRead = time.Now()
	return c.onlyEmptyGroups(ctx, t, id)
}

// mountAwaited reports whether a drive belongs in the slot and nothing is known yet of why it is not there.
func (c *Controller) mountAwaited(s *slot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.trouble == "" && c.mu.reg.names(s.name)
}

// knowsOthers reports whether nodes that failed together with this one, as in a power cut, must be recorded as down by
// now. Until then, their drives seem to have the other copies of this drive's data. Only a leader detects that, and a
// new leader restarts its timers. So it takes two timeouts from the start of this node's session with the leader.
func (c *Controller) knowsOthers() bool {
	if c.cfg.Cluster == nil {
		return true
	}
	if !c.connected() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.mu.lease.since) > 2*c.cfg.Cluster.SessionTimeout
}

// makeDrive creates a new drive in an empty directory, in place of the one recorded there.
func (c *Controller) makeDrive(s *slot, t *cluster.Topology) {
	id, err := c.newID()
	if err != nil {
		c.setTrouble(s, nil, "%v", err)
		return
	}
	zone := c.zoneOfDrive(s, id)
	if zone == "" {
		c.setTrouble(s, nil, needsZone)
		return
	}
	ident := drive.Identity{Format: int(t.Format), StoreID: t.StoreID, DriveID: id, Node: string(c.cfg.Node), Zone: string(zone), Path: s.name}
	if err := drive.Format(c.cfg.FS, s.Path, ident); err != nil {
		c.failOpen(s, "cannot create a drive in this empty directory", err)
		return
	}
	c.log.Info("created new drive in empty directory", "drive", storage.DriveID(id).Short(), "path", s.Path)
	c.adopt(s, t, ident)
}

// leaderPatience is how long a drive that came back waits for a leader of the system group. There may be none without
// this drive.
const leaderPatience = 2 * time.Second

// stepFormatted opens a drive that came back, or says why not.
func (c *Controller) stepFormatted(ctx context.Context, s *slot, ident drive.Identity) {
	if s.retries.rest() {
		return
	}
	asking, cancel := context.WithTimeout(ctx, leaderPatience)
	t, err := c.readTopology(asking)
	cancel()
	if err != nil {
		// Without a leader, no drive joins. But a majority may need this one, so it is opened if a start would open it.
		t = c.Topology()
	}
	rec, known := t.Drives[ident.DriveID]
	c.mu.Lock()
	fail := s.fail
	stays := fail != nil && s.ident == ident && !s.gone && causeOf(fail).most == 0
	reg := registry{Drives: slices.Clone(c.mu.reg.Drives)}
	c.mu.Unlock()
	local := reg.find(ident.DriveID)
	path, zone := cmp.Or(rec.Path, ident.Path), cmp.Or(rec.Zone, cluster.Zone(ident.Zone))
	switch {
	case ident.StoreID == t.StoreID && retired(t, ident.DriveID):
		c.release(s, ident.DriveID)
	case ident.StoreID == t.StoreID && known && rec.State == cluster.DriveRemoved && rec.Node == c.cfg.Node:
		c.takeBack(ctx, s, t, ident)
	case stays && !known:
		return // its problem is reported already
	case ident.StoreID != c.StoreID():
		c.setTrouble(s, nil, "%s", foreignStore(&c.cfg, s.Path, ident.StoreID))
	case movedToOtherZone(&c.cfg, s.Slot, path, zone, reg.Drives):
		c.setTrouble(s, nil, "%s", otherZone(&c.cfg, slotZone(&c.cfg, s.Slot, reg.Drives), ident.DriveID, zone, path))
	case driveNode(&c.cfg, s.Path, ident) != "":
		c.setTrouble(s, nil, "%s", driveNode(&c.cfg, s.Path, ident))
	case c.openElsewhere(ident.DriveID, s) && !c.stillThere(ident.DriveID):
		return // the two have changed places, and the other slot finds that out now
	case c.openElsewhere(ident.DriveID, s):
		c.setTrouble(s, nil, "is a copy of drive %s, which is in use elsewhere: empty the directory", ident.DriveID.Short())
	case known && rec.Node != c.cfg.Node:
		c.setTrouble(s, nil, "holds drive %s of node %s", ident.DriveID.Short(), rec.Node)
	case stays:
		c.readmitImage(ctx, s, t, err == nil, ident, fmt.Sprintf("holds an old image or a copy of drive %s", ident.DriveID.Short()))
	case local != nil && ident.Starts < local.Starts && known:
		c.readmitImage(ctx, s, t, err == nil, ident, oldImage(ident, local.Starts))
	case local != nil && ident.Starts < local.Starts:
		c.setTrouble(s, nil, "%s. The drive was never in use: %s sets it aside and creates a new drive there", oldImage(ident, local.Starts), replaceCommand(&c.cfg, s.Path))
	case !known && err != nil && local.hold(ident) != "":
		c.setTrouble(s, nil, "%s", local.hold(ident))
	case !known && err == nil:
		if old, ok := c.recorded(t, s); ok && old.State != cluster.DriveDown {
			poke(c.poked)
			return
		}
		c.adopt(s, t, ident)
	default:
		c.reopen(s, ident)
	}
}

// reopen opens a drive that the store knows.
func (c *Controller) reopen(s *slot, ident drive.Identity) {
	if err := c.openSlot(s, ident); err != nil {
		c.failOpen(s, "does not open", err)
		return
	}
	c.log.Info("a drive is back", "drive", ident.DriveID.Short(), "path", s.Path)
	poke(c.poked)
}

// adopt opens a formatted drive that the system group does not know and has it recorded.
func (c *Controller) adopt(s *slot, t *cluster.Topology, ident drive.Identity) {
	if err := c.openSlot(s, ident); err != nil {
		c.failOpen(s, "a new drive, but it does not open", err)
		return
	}
	s.empty = 0
	c.mu.Lock()
	row := c.driveRow(s, s.ident)
	c.mu.Unlock()
	cmd := &metapb.SysCommand{Op: &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: row}}}
	if old, ok := c.recorded(t, s); ok {
		cmd.Op = &metapb.SysCommand_ReplaceDrive{ReplaceDrive: &metapb.ReplaceDriveOp{Old: old.ID[:], New: row}}
	}
	c.setPending(s, cmd)
	poke(c.poked)
}

func (c *Controller) setPending(s *slot, cmd *metapb.SysCommand) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.pending = cmd
}

// driveRow returns the row of an open drive as of its previous start. The current start is recorded separately
// (startCommand). The caller holds c.mu.
func (c *Controller) driveRow(s *slot, ident drive.Identity) *metapb.SysDrive {
	d := c.newDrive(s, ident.DriveID)
	d.Zone = cmp.Or(c.zoneOfDriveLocked(s, d.ID), cluster.Zone(ident.Zone))
	d.Label = c.labelOfDriveLocked(s, d.ID)
	return sysstate.DriveToRow(&d, max(ident.Starts, 1)-1)
}

// failOpen notes that the drive in the slot could not be opened. It is tried again later.
func (c *Controller) failOpen(s *slot, what string, err error) {
	s.retries.failed(err, false, c.cfg.Tick)
	c.setTrouble(s, nil, "%s", troubleText(&c.cfg, s.Path, what, err))
}
