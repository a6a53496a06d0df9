package repair

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Slots is the placement group table as used by Resync: cluster/controller.
type Slots interface {
	Cluster
	// ClearDirty records that the drive of slot index has all its shards: it clears DirtySince[index] and Previous[index]
	// of the placement group. If the epoch of the group has changed, it returns Conflict.
	ClearDirty(ctx context.Context, pg storage.PGID, index int, epoch storage.Epoch) error
}

// ResyncConfig is the configuration of a Resync. Slots, Plane, Refers and Damage are required. Zero values are replaced
// by the defaults given here.
type ResyncConfig struct {
	Slots    Slots // the node with the first dirty slot of a group is responsible for it
	Plane    Plane
	Refers   Referrer
	Damage   *DamageRegistry // receives lost chunks, whose slots stay dirty so that Census cannot begin
	Logger   *slog.Logger
	Now      func() time.Time // used to estimate the age of chunks, so that writes in progress are not repaired; default time.Now
	Groups   int              // groups processed at the same time; default 8
	Parallel int              // chunks rebuilt at the same time, in all groups together; default 8
	PageMax  int              // list entries per drive kept in memory; default 4096
	StepTime time.Duration    // duration after which a step starts no further chunk; default 2 s
	StuckMax int              // maximum number of remembered failed chunks; beyond that, the entire group is processed again; default 4096
}

// Resync is the worker that fills drives that were down or were replaced. The system group marks a slot of a placement
// group as dirty when its drive may lack shards. For each group with dirty slots whose drives are active, Resync does
// the following:
//  1. It makes every reachable drive persist the current epoch of the group. From then on, the drives reject appends
//     from writers that do not know that the drive is back. So the lists that are read afterwards contain everything
//     that such writers ever stored (design rule 16).
//  2. It merges the shard lists of the group's drives chunk by chunk, in pages. Where k shards of every stripe are
//     listed, it calls Plane.Rebuild to create the shards that the dirty drives lack. It probes the shards that dirty
//     drives list, so that an index that survived its extents does not pass for data. (Scrub finds corrupt shards.)
//  3. It clears the slots at the epoch at which the pass began, if no chunks are left over. A slot that is
//     rebuilt on a hard disk needs a second pass first (resyncverify.go).
//
// After an outage, step 2 covers only the days for which the checksums of the lists differ (storage.ListSums). That
// depends on no clock, and also finds old shards that a drive has lost while it was away.
//
// For each group, the node that has the drive of the first dirty slot with an active drive does this work. While the
// table changes, two nodes may process the same group. This does no harm, because all steps may be repeated.
//
// Resync also checks slots that are not dirty, but only with the lists. If a drive was down when another slot was
// cleared and has the only shards of a chunk, the chunk is repaired when that drive is back and gets its own pass.
//
// If a stripe has fewer than k shards, Resync does not rebuild the chunk. If the chunk is referenced, this is a
// problem, and the slot stays dirty, because the table must be correct. If it is not referenced, it belongs to a write
// that is in progress or was never committed. The commit of the write records the missing shards, and Rows repairs
// them.
//
// Resync processes several groups at the same time. While one group waits for its last chunks or for lists of drives,
// the others keep the drives and the network busy. The progress is a cursor in memory. After a restart, existing shards
// are only checked, not rebuilt.
type Resync struct {
	cfg    ResyncConfig
	places chan struct{}    // full while Parallel chunks are being rebuilt
	off    *stuck[groupKey] // groups that could not be completed
	bad    *stuck[chunkKey]
	mu     struct {
		sync.Mutex
		runs   []*resyncRun // the groups in progress, each processed by one goroutine of Step; nil means none
		status ResyncStatus
		warner warner
		// passed contains groups whose slots were cleared, or that changed since their pass began. It prevents another,
		// useless pass while the topology does not contain the change yet.
		passed map[storage.PGID]passed
		// written contains the groups that wait for their second pass, with the epoch of the first one.
		written    map[storage.PGID]storage.Epoch
		unverified map[slotKey]bool // dirty slots that may have shards without a read-back
	}
}

// groupKey identifies a placement group at an epoch. At another epoch, the group has other drives, or a drive is back.
type groupKey struct {
	pg    storage.PGID
	epoch storage.Epoch
}

func keyOf(pg *topology.PG) groupKey { return groupKey{pg.ID, pg.Epoch} }

// ResyncStatus is the status for status pages.
type ResyncStatus struct {
	PG          storage.PGID // one of the groups in progress; 0 means none
	Cursor      storage.ChunkID
	DirtySlots  int   // in all groups, with active drives
	WaitSlots   int   // in all groups, with drives that are down
	Rebuilt     int64 // chunks since the start of the process
	SlotsFilled int64 // since the start of the process
}

type chunkKey struct {
	pg storage.PGID
	id storage.ChunkID
}

// passed is the state of a group in its last pass. The reason that prevented clearing its slots may disappear without
// any change to the group, for example if a drive was briefly recorded as down. So Resync skips the group only for
// passedFor.
type passed struct {
	pg    topology.PG
	until time.Time
}

const passedFor = 5 * time.Second // a topology is never older than this

// resyncRun is one pass over a placement group.
type resyncRun struct {
	pg      topology.PG
	slots   []int // dirty slots with an active drive
	srcs    []*source
	cursor  storage.ChunkID
	page    []chunk // read, but not processed yet
	last    bool    // page is the last one
	left    int     // chunks that were not repaired
	lastErr error
	days    dayFilter

	rebuilt    []int              // the slots that need two passes
	verifying  bool               // this is the second one
	unverified []unverifiedShards // of page
}

// NewResync returns a Resync.
func NewResync(cfg ResyncConfig) *Resync {
	cfg.Groups = defInt(cfg.Groups, 8)
	cfg.Parallel = defInt(cfg.Parallel, 8)
	cfg.PageMax = defInt(cfg.PageMax, 4096)
	cfg.StepTime = defDur(cfg.StepTime, 2*time.Second)
	cfg.StuckMax = defInt(cfg.StuckMax, 4096)
	cfg.Logger = defLog(cfg.Logger)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	r := &Resync{
		cfg: cfg, places: make(chan struct{}, cfg.Parallel), off: newStuck[groupKey](1<<16, 5*time.Second, 10*time.Minute),
		bad: newStuck[chunkKey](cfg.StuckMax, time.Second, time.Second),
	}
	r.mu.runs, r.mu.warner, r.mu.passed = make([]*resyncRun, cfg.Groups), warner{log: cfg.Logger}, map[storage.PGID]passed{}
	r.mu.written, r.mu.unverified = map[storage.PGID]storage.Epoch{}, map[slotKey]bool{}
	return r
}

// Name returns the name of the worker.
func (r *Resync) Name() string { return "resync" }

// Left returns the number of dirty slots with active drives. There is no ETA, because steps count chunks.
func (r *Resync) Left() (int64, bool) { return int64(r.Status().DirtySlots), false }

// Status returns the current status.
func (r *Resync) Status() ResyncStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.status
}

// Problems returns the chunks that could not be rebuilt, oldest problem first.
func (r *Resync) Problems() []Problem { return r.bad.list() }

// dirtySlots returns the dirty slots of the group with an active drive, and the number of dirty slots whose drive is
// not active.
func dirtySlots(t *topology.Topology, pg *topology.PG) (slots []int, waiting int) {
	for i, since := range pg.DirtySince {
		switch {
		case since == 0:
		case active(t, pg.Drives[i]):
			slots = append(slots, i)
		default:
			waiting++
		}
	}
	return slots, waiting
}

// mine reports whether this node is responsible for filling these slots of the group.
func (r *Resync) mine(pg *topology.PG, slots []int) bool {
	return len(slots) > 0 && r.cfg.Slots.Local(pg.Drives[slots[0]])
}

// Step processes placement groups for a while. A group that cannot be completed waits for its own backoff. Step returns
// an error only if there is no other group to continue with.
func (r *Resync) Step(ctx context.Context) (done int64, more bool, err error) {
	r.count(r.cfg.Slots.Topology())
	until := time.Now().Add(r.cfg.StepTime)
	var mu sync.Mutex // guards the results
	var wg sync.WaitGroup
	for at := range r.cfg.Groups {
		wg.Go(func() {
			n, again, failed := r.work(ctx, at, until)
			mu.Lock()
			defer mu.Unlock()
			done, more = done+n, more || again
			if err == nil {
				err = failed
			}
		})
	}
	wg.Wait()
	if err == nil || ctx.Err() != nil {
		return done, more, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.busyLocked() && r.pickLocked(r.cfg.Slots.Topology()) == nil {
		return done, false, err
	}
	r.mu.warner.warn(ctx, "placement group resync not finished, will retry", err)
	return done, true, nil
}

// busyLocked reports whether any group is in progress.
func (r *Resync) busyLocked() bool {
	return slices.ContainsFunc(r.mu.runs, func(run *resyncRun) bool { return run != nil })
}

// work runs in each goroutine of a step. It continues with the group at its index, or takes another one.
func (r *Resync) work(ctx context.Context, at int, until time.Time) (done int64, more bool, err error) {
	for first := true; first || time.Now().Before(until); first = false {
		run, begun := r.take(at)
		if run == nil {
			return done, more, nil
		}
		if begun {
			err = r.tellEpoch(ctx, r.cfg.Slots.Topology(), run)
		}
		var n int64
		if err == nil {
			n, err = r.goOn(ctx, run, until)
			done += n
		}
		if err == nil && run.last && len(run.page) == 0 {
			err = r.end(ctx, run)
			r.drop(at)
		}
		if err != nil {
			r.drop(at)
			if ctx.Err() != nil {
				return done, false, ctx.Err()
			}
			if err = r.abandon(ctx, run, err); err != nil {
				return done, more, err
			}
		}
		more = true
	}
	return done, more, nil
}

// take returns the group at index at of r.mu.runs. begun reports whether it is a new group. run is nil if there is no
// group to process.
func (r *Resync) take(at int) (run *resyncRun, begun bool) {
	t := r.cfg.Slots.Topology()
	r.mu.Lock()
	defer r.mu.Unlock()
	if run = r.mu.runs[at]; run != nil && !run.changed(t) {
		return run, false
	}
	r.mu.runs[at] = nil
	run = r.pickLocked(t)
	r.mu.runs[at] = run
	return run, run != nil
}

func (r *Resync) drop(at int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.runs[at] = nil
}

// changed reports whether the table has changed during a pass, so that the information in run may be outdated.
func (run *resyncRun) changed(t *topology.Topology) bool {
	pg, ok := t.PGs[run.pg.ID]
	slots, _ := dirtySlots(t, &pg)
	return !ok || pg.Epoch != run.pg.Epoch || !slices.Equal(slots, run.slots)
}

// goOn processes a group until it is complete, the time is over or the table has changed.
func (r *Resync) goOn(ctx context.Context, run *resyncRun, until time.Time) (done int64, err error) {
	for first := true; first || time.Now().Before(until) && !run.changed(r.cfg.Slots.Topology()); first = false {
		if len(run.page) == 0 {
			if run.last {
				return done, nil
			}
			if err := r.nextPage(ctx, run); err != nil {
				return done, err
			}
		}
		if err := r.verifyPage(ctx, run, until); err != nil || len(run.unverified) > 0 {
			return done, err
		}
		n, err := r.doPage(ctx, run, until)
		done += n
		if err != nil {
			return done, err
		}
	}
	r.mu.Lock()
	r.mu.status.PG, r.mu.status.Cursor = run.pg.ID, run.cursor
	r.mu.Unlock()
	return done, nil
}

// count updates the status.
func (r *Resync) count(t *topology.Topology) {
	dirty, wait := 0, 0
	for _, pg := range t.PGs {
		s, w := dirtySlots(t, &pg)
		dirty, wait = dirty+len(s), wait+w
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.status.DirtySlots > 0 && dirty == 0 {
		r.cfg.Logger.Info("drives filled and verified", "slots", r.mu.status.SlotsFilled, "chunks", r.mu.status.Rebuilt, "slots_of_drives_down", wait)
	}
	r.mu.status.DirtySlots, r.mu.status.WaitSlots = dirty, wait
	maps.DeleteFunc(r.mu.passed, func(id storage.PGID, _ passed) bool { _, ok := t.PGs[id]; return !ok })
	maps.DeleteFunc(r.mu.written, func(id storage.PGID, epoch storage.Epoch) bool { return t.PGs[id].Epoch != epoch })
	maps.DeleteFunc(r.mu.unverified, func(k slotKey, _ bool) bool { pg, ok := t.PGs[k.pg]; return !ok || pg.DirtySince[k.index] == 0 })
	if !r.busyLocked() {
		r.mu.status.PG, r.mu.status.Cursor = 0, storage.ChunkID{}
	}
}

// pickLocked returns the next dirty group, or nil if no group may be tried now. It chooses from the groups that are not
// in progress. Groups that did not fail at their current epoch come first, and among them the group with the least
// remaining redundancy. Otherwise, it chooses the group that has waited longest. Second passes come last,
// and do not begin while a first one uses the disks.
func (r *Resync) pickLocked(t *topology.Topology) *resyncRun {
	spare := func(pg *topology.PG) int { // number of further shards that may be lost
		n := int(pg.Scheme.M)
		for i, since := range pg.DirtySince {
			if since != 0 || !active(t, pg.Drives[i]) {
				n--
			}
		}
		return n
	}
	now := time.Now()
	writing := slices.ContainsFunc(r.mu.runs, func(run *resyncRun) bool {
		return run != nil && run.onlyWrites() && r.off.due(keyOf(&run.pg)).IsZero() // a group that keeps failing delays no other
	})
	var best, second *resyncRun
	var bestDue time.Time // zero if it did not fail
	for _, pg := range t.PGs {
		slots, _ := dirtySlots(t, &pg)
		if old, ok := r.mu.passed[pg.ID]; ok && (old.pg.Epoch != pg.Epoch || !slices.Equal(old.pg.DirtySince, pg.DirtySince) || now.After(old.until)) {
			delete(r.mu.passed, pg.ID)
		} else if ok || slices.ContainsFunc(r.mu.runs, func(run *resyncRun) bool { return run != nil && run.pg.ID == pg.ID }) {
			continue
		}
		due := r.off.due(keyOf(&pg))
		if now.Before(due) || !r.mine(&pg, slots) {
			continue
		}
		if r.mu.written[pg.ID] == pg.Epoch {
			if !writing && (second == nil || pg.ID < second.pg.ID) {
				second = &resyncRun{pg: pg, slots: slots, verifying: true}
			}
			continue
		}
		if best == nil || cmp.Or(due.Compare(bestDue), cmp.Compare(spare(&pg), spare(&best.pg)), cmp.Compare(pg.ID, best.pg.ID)) < 0 {
			best, bestDue = &resyncRun{pg: pg, slots: slots}, due
		}
	}
	if best = cmp.Or(best, second); best != nil {
		r.planPassesLocked(t, best)
	}
	return best
}

// tellEpoch makes the drives of the group persist its epoch, and determines which of them are reachable.
func (r *Resync) tellEpoch(ctx context.Context, t *topology.Topology, run *resyncRun) error {
	run.srcs = sources(t, &run.pg, r.cfg.Slots)
	run.srcs = slices.DeleteFunc(run.srcs, func(s *source) bool {
		s.err = s.store.SetEpochs(ctx, map[storage.PGID]storage.Epoch{run.pg.ID: run.pg.Epoch})
		return s.err != nil
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i, id := range run.pg.Drives {
		if !active(t, id) || slices.ContainsFunc(run.srcs, func(s *source) bool { return s.drive == id }) {
			continue
		}
		err := errs.New(errs.DriveFailed, "resync", id.String(), "the drive is recorded as active and does not respond")
		if slices.Contains(run.slots, i) {
			return err
		}
		// Chunks that only this drive has would be skipped. So fill the slots as far as possible, but do not mark them as
		// complete. (A drive that is recorded as down gets its own pass when it is back.)
		run.left, run.lastErr = run.left+1, err
	}
	return nil
}

// targets reports whether the drive is being filled.
func (run *resyncRun) targets(id storage.DriveID) bool {
	return slices.ContainsFunc(run.slots, func(i int) bool { return run.pg.Drives[i] == id })
}

// abandon interrupts a pass for a while. It returns an error if there is no other group to continue with.
func (r *Resync) abandon(ctx context.Context, run *resyncRun, err error) error {
	t, name := r.cfg.Slots.Topology(), fmt.Sprintf("placement group %d", run.pg.ID)
	r.off.prune(func(k groupKey) bool { return t.PGs[k.pg].Epoch == k.epoch })
	r.off.failed(keyOf(&run.pg), Item{What: name}, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pickLocked(t) == nil {
		return errs.Wrap(errs.KindOf(err), "resync", name, err)
	}
	r.mu.warner.warnIfLasting(ctx, "placement group repair not finished, will retry", err, "pg", run.pg.ID)
	return nil
}

func (r *Resync) nextPage(ctx context.Context, run *resyncRun) (err error) {
	run.learnDays(ctx)
	from, more := run.days.next(run.cursor)
	if run.last = !more; run.last {
		return nil
	}
	run.page, run.cursor, run.last, err = page(ctx, run.pg.ID, run.srcs, from, r.cfg.PageMax)
	if err != nil {
		return err
	}
	run.page = slices.DeleteFunc(run.page, run.days.skips)
	if run.verifying {
		run.listUnverified()
	}
	for _, s := range run.srcs {
		if s.err != nil && run.targets(s.drive) {
			return s.err
		}
		if s.err != nil {
			// Chunks that should be only on this drive and on the target would be skipped.
			run.left, run.lastErr = run.left+1, s.err
		}
	}
	return nil
}

// end clears the slots after a pass without remaining chunks.
func (r *Resync) end(ctx context.Context, run *resyncRun) error {
	if run.left > 0 {
		return errs.Newf(errs.KindOf(run.lastErr), "resync", "", "%d chunks are left over, the last because: %v", run.left, run.lastErr)
	}
	for _, i := range run.slots {
		if run.onlyWrites() && slices.Contains(run.rebuilt, i) {
			continue
		}
		err := r.cfg.Slots.ClearDirty(ctx, run.pg.ID, i, run.pg.Epoch)
		if errs.Is(err, errs.Conflict) {
			r.pass(run) // the group has changed: its next pass uses the new table once this node has it
			return nil
		}
		if err != nil {
			return err
		}
		r.cfg.Logger.Debug("slot filled and verified", "pg", run.pg.ID, "index", i, "drive", run.pg.Drives[i].Short())
		r.mu.Lock()
		r.mu.status.SlotsFilled++
		r.mu.Unlock()
	}
	if run.onlyWrites() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mu.written[run.pg.ID] = run.pg.Epoch
		return nil
	}
	r.pass(run)
	r.off.clear(keyOf(&run.pg))
	r.bad.prune(func(k chunkKey) bool { return k.pg != run.pg.ID })
	return nil
}

// pass skips the group until the topology contains a change of it, or for passedFor.
func (r *Resync) pass(run *resyncRun) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.passed[run.pg.ID] = passed{run.pg, time.Now().Add(passedFor)}
}
