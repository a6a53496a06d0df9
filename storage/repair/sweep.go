package repair

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// SweepConfig is the configuration of a Sweep. All fields except the last ones are required. Zero values are replaced
// by the defaults given here.
type SweepConfig struct {
	Cluster  Cluster      // the drives of this node should implement storage.Releaser
	Rest     RestSchedule // a resting drive keeps its shards until it wakes, unless it is scarce
	Refers   Referrer
	Complete RowChecker // called before the last copy of data without references is released
	Logger   *slog.Logger
	After    time.Duration // how long a group must be healthy without a drive before the drive releases its shards; default 10 min
	Retry    time.Duration // time before remaining shards are checked again; default 1 h
	PageMax  int           // shards checked at a time; default 1024
	StepTime time.Duration // duration after which a step ends; default 500 ms
}

// These values replace SweepConfig.After and Retry on a drive with scarce space, and for a group whose data is
// rewritten, if the group has redundancy or was removed. A read that uses an older table then takes other shards, and
// by that time every node has a newer table or no longer serves clients.
const (
	scarceAfter = 5 * time.Second
	scarceRetry = time.Minute
)

// Sweep is the worker that reclaims the space of shards on this node's drives that no longer belong to the placement
// group, because a position moved to another drive or the group was removed.
//
// Such a drive may be the last source of some data, so its shards are released only if both conditions hold:
//   - In the table, read linearizably after the drive reported its contents, the drive is neither a current nor a
//     previous drive of the group, and every drive of the group is active and in sync. This has been the case for
//     SweepConfig.After, or scarceAfter, so readers that used the drive according to an older table now have a newer
//     one.
//   - The drive that now has the position lists the shard, too. If it lacks the shard and a row refers to it, Sweep
//     copies the shard there and reads it back. (In this case, the write was in progress when the position moved.) If
//     no row refers to it, the shard is released when another drive has a tombstone of its chunk, or when it is an
//     orphan by the rule of Scrub.
//
// In the meantime, the group may return to the drive. Then its epoch has increased, and the drive was notified before
// any node relies on its contents. So the drive rejects releases with the older epoch.
type Sweep struct {
	cfg    SweepConfig
	seen   map[held]sighting
	run    *sweepRun // progress within a group; nil: the worker starts with the next one
	warner warner
	mu     struct {
		sync.Mutex
		stats SweepStats
	}
}

// SweepStats contains statistics for status pages.
type SweepStats struct {
	Left     int64 // bytes on this node's drives that no longer belong to their group
	Released int64 // bytes released since the start of the process
	Brought  int64 // shards copied because the new drive lacked them, since the start of the process
}

// held identifies the data of a placement group on a drive.
type held struct {
	drive storage.DriveID
	pg    storage.PGID
}

// sighting records since when a group has been healthy without a drive, and the time of the last pass there, if some
// shards had to stay.
type sighting struct {
	epoch storage.Epoch
	since time.Time
	tried time.Time
}

// epochGone is the epoch of a removed group: it is higher than any other.
const epochGone = storage.Epoch(math.MaxUint64)

// sweepRun is a pass over one group on one drive.
type sweepRun struct {
	held
	epoch  storage.Epoch
	drives []storage.DriveID // current drives of the group; none if the group was removed
	store  storage.ShardStore
	next   storage.ChunkID
	kept   int
	why    error // the reason for the last shard that was kept

	witnesses []storage.DriveID // drives that may have tombstones; the last one that had any is first
}

// NewSweep returns a Sweep.
func NewSweep(cfg SweepConfig) *Sweep {
	cfg.Logger = defLog(cfg.Logger)
	cfg.After = defDur(cfg.After, 10*time.Minute)
	cfg.Retry = defDur(cfg.Retry, time.Hour)
	cfg.PageMax = defInt(cfg.PageMax, 1024)
	cfg.StepTime = defDur(cfg.StepTime, 500*time.Millisecond)
	return &Sweep{cfg: cfg, seen: map[held]sighting{}, warner: warner{log: cfg.Logger}}
}

// Name returns the name of the worker.
func (s *Sweep) Name() string { return "sweep" }

// Left returns the number of bytes to reclaim. Steps count bytes, too.
func (s *Sweep) Left() (int64, bool) { return s.Stats().Left, true }

// Stats returns the current statistics.
func (s *Sweep) Stats() SweepStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.stats
}

// Step releases some shards.
func (s *Sweep) Step(ctx context.Context) (done int64, more bool, err error) {
	t := s.cfg.Cluster.Topology()
	due := s.look(ctx, t)
	if len(due) == 0 || ctx.Err() != nil {
		return 0, false, ctx.Err()
	}
	table, err := s.cfg.Cluster.Table(ctx)
	if err != nil {
		return 0, false, err
	}
	for began := time.Now(); time.Since(began) < s.cfg.StepTime; {
		if s.run == nil {
			if s.run = s.begin(ctx, table, &due); s.run == nil {
				return done, false, ctx.Err()
			}
		} else if epoch, whole := without(table, s.run.held); !whole || epoch != s.run.epoch {
			s.run = nil
			continue
		}
		run := s.run
		n, last, err := s.page(ctx, run)
		done += n
		if ctx.Err() != nil {
			return done, false, ctx.Err()
		}
		if err != nil || last {
			s.end(ctx, run, err)
		}
	}
	return done, true, nil
}

// look finds the data on this node's drives that no longer belongs there, and returns the part that is due to be
// released.
func (s *Sweep) look(ctx context.Context, t *topology.Topology) (due []held) {
	now, left := time.Now(), int64(0)
	seen := map[held]sighting{}
	for id := range t.Drives {
		if !active(t, id) || !s.cfg.Cluster.Local(id) {
			continue
		}
		store := s.cfg.Cluster.Store(id)
		if store == nil {
			continue
		}
		sizes, err := store.Sizes(ctx)
		if err != nil {
			s.cfg.Logger.Debug("drive contents currently unknown", "drive", id.Short(), "err", err)
			continue
		}
		scarce := s.cfg.Cluster.Scarce(id)
		waits := !scarce && s.cfg.Rest.Resting(id)
		for pg, bytes := range sizes {
			h := held{id, pg}
			if takesPart(t, h) {
				continue
			}
			left += bytes
			epoch, whole := without(t, h)
			if !whole {
				continue
			}
			x, ok := s.seen[h]
			if !ok || x.epoch != epoch {
				x = sighting{epoch: epoch, since: now}
			}
			if seen[h] = x; !waits && s.isDue(&x, now, t.Gone(pg) || (scarce || t.PGs[pg].Closed) && t.PGs[pg].Scheme.M > 0) {
				due = append(due, h)
			}
		}
	}
	s.seen = seen
	slices.SortFunc(due, func(a, b held) int { return cmp.Or(cmp.Compare(a.pg, b.pg), bytes.Compare(a.drive[:], b.drive[:])) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stats.Left = left
	return due
}

// isDue reports whether it is time to reclaim the space.
func (s *Sweep) isDue(x *sighting, now time.Time, soon bool) bool {
	after, retry := s.cfg.After, s.cfg.Retry
	if soon {
		after, retry = min(after, scarceAfter), min(retry, scarceRetry)
	}
	return now.Sub(x.since) >= after && (x.tried.IsZero() || now.Sub(x.tried) >= retry)
}

// takesPart reports whether the drive is a current drive of the group, or a previous one whose successor is not filled
// yet.
func takesPart(t *topology.Topology, h held) bool {
	pg := t.PGs[h.pg]
	return slices.Contains(pg.Drives, h.drive) || slices.Contains(pg.Previous, h.drive)
}

// without reports whether the group is healthy without the drive, and returns the epoch of the group.
func without(t *topology.Topology, h held) (storage.Epoch, bool) {
	pg, ok := t.PGs[h.pg]
	if !ok {
		return epochGone, true
	}
	down := func(id storage.DriveID) bool { return !active(t, id) }
	dirty := func(since storage.Epoch) bool { return since != 0 }
	return pg.Epoch, !takesPart(t, h) && !slices.ContainsFunc(pg.Drives, down) && !slices.ContainsFunc(pg.DirtySince, dirty)
}

// begin starts a pass for the first due item that the table confirms. It returns nil if there is none.
func (s *Sweep) begin(ctx context.Context, table *topology.Topology, due *[]held) *sweepRun {
	for len(*due) > 0 && ctx.Err() == nil {
		h := (*due)[0]
		*due = (*due)[1:]
		epoch, whole := without(table, h)
		if !whole || epoch != s.seen[h].epoch || !active(table, h.drive) {
			continue // this node will get the newer table
		}
		run := &sweepRun{held: h, epoch: epoch, drives: table.PGs[h.pg].Drives, store: s.cfg.Cluster.Store(h.drive)}
		if run.store == nil {
			continue
		}
		if run.witnesses = slices.Clone(run.drives); epoch == epochGone {
			run.witnesses = slices.Collect(maps.Keys(table.Drives)) // the table no longer knows the drives of the group
		} else {
			// From now on, the drive rejects appends that use an older table.
			if err := run.store.SetEpochs(ctx, map[storage.PGID]storage.Epoch{h.pg: epoch}); err != nil {
				s.end(ctx, run, err)
				continue
			}
		}
		return run
	}
	return nil
}

// end schedules the next check of the group on the drive, if any shards are left there.
func (s *Sweep) end(ctx context.Context, run *sweepRun, err error) {
	s.run = nil
	if errs.Is(err, errs.StaleEpoch) {
		delete(s.seen, run.held) // the group returned to the drive
		return
	}
	if err = cmp.Or(err, run.why); err != nil {
		s.warner.warn(ctx, "shards not released yet on drive that left the placement group", err,
			"drive", run.drive.Short(), "pg", run.pg, "shards", run.kept)
	}
	s.seen[run.held] = sighting{run.epoch, s.seen[run.held].since, time.Now()}
}

// page releases shards of the next chunks on the drive, if allowed.
func (s *Sweep) page(ctx context.Context, run *sweepRun) (done int64, last bool, err error) {
	me := &source{drive: run.drive, store: run.store}
	chunks, next, last, err := page(ctx, run.pg, []*source{me}, run.next, s.cfg.PageMax)
	if err = cmp.Or(err, me.err); err != nil || len(chunks) == 0 {
		return 0, last, err
	}
	there, err := s.successors(ctx, run, chunks)
	if err != nil {
		return 0, false, err
	}
	var free []storage.ChunkID
	for i := range chunks {
		c := &chunks[i]
		var lacking []shard
		size := int64(0)
		for _, sh := range c.shards {
			size += int64(sh.bytes)
			if !there[run.id(c, sh)] {
				lacking = append(lacking, sh)
			}
		}
		if len(lacking) > 0 {
			may, err := s.judge(ctx, run, c, lacking)
			if ctx.Err() != nil {
				return 0, false, ctx.Err()
			}
			if !may {
				run.kept, run.why = run.kept+len(c.shards), cmp.Or(err, run.why)
				continue
			}
		}
		free, done = append(free, c.id), done+size
	}
	releaser, ok := run.store.(storage.Releaser)
	if !ok {
		return 0, false, errs.New(errs.NotImplemented, "sweep", run.drive.String(), "this drive cannot release shards")
	}
	if err := releaser.Release(ctx, run.pg, run.epoch, free); err != nil {
		return 0, false, err
	}
	run.next = next
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stats.Released += done
	s.mu.stats.Left = max(0, s.mu.stats.Left-done)
	return done, last, nil
}

func (run *sweepRun) id(c *chunk, sh shard) storage.ShardID {
	return storage.ShardID{PG: run.pg, Chunk: c.id, Stripe: sh.stripe, Index: sh.index}
}

// successor returns the drive that now has position i, or zero if there is none.
func (run *sweepRun) successor(i uint8) (id storage.DriveID) {
	if int(i) < len(run.drives) {
		id = run.drives[i]
	}
	return id
}

// successors returns the shards of these chunks that are listed by the drives that now have their positions.
func (s *Sweep) successors(ctx context.Context, run *sweepRun, chunks []chunk) (map[storage.ShardID]bool, error) {
	there := map[storage.ShardID]bool{}
	asked := map[storage.DriveID]bool{{}: true}
	last := chunks[len(chunks)-1].id
	for _, c := range chunks {
		for _, sh := range c.shards {
			drive := run.successor(sh.index)
			if asked[drive] {
				continue
			}
			asked[drive] = true
			store := s.cfg.Cluster.Store(drive)
			if store == nil {
				return nil, errs.New(errs.Unavailable, "sweep", drive.String(), "the drive that took over does not respond")
			}
			err := store.List(ctx, run.pg, chunks[0].id, func(i storage.ShardInfo) bool {
				if bytes.Compare(i.ID.Chunk[:], last[:]) > 0 {
					return false
				}
				there[i.ID] = there[i.ID] || run.successor(i.ID.Index) == drive
				return true
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return there, nil
}

// judge decides whether a chunk may be released although the successors lack some of its shards. err is the reason if
// it may not, unless it is just a matter of time.
func (s *Sweep) judge(ctx context.Context, run *sweepRun, c *chunk, lacking []shard) (may bool, err error) {
	h, err := c.header(ctx, run.pg, nil)
	if err != nil {
		return errs.Is(err, errs.Gone) || errs.Is(err, errs.NotFound), err // just removed
	}
	ref, err := s.cfg.Refers.Ref(ctx, h.Owner, c.id)
	if err != nil {
		return false, err
	}
	if ref == nil {
		// This is a write in progress or garbage. The collector does not remove it on this drive.
		if c.id.BirthMS() >= s.cfg.Cluster.Topology().KeepMS && s.wasRemoved(ctx, run, c.id) { // a restore keeps data without rows
			return true, nil
		}
		refers, timeMS, err := s.cfg.Refers.Refers(ctx, h.Owner, c.id)
		if err != nil || refers || timeMS-c.id.BirthMS() <= storage.OrphanAge.Milliseconds() {
			return false, err
		}
		return absenceProves(ctx, s.cfg.Complete)
	}
	if err := s.bring(ctx, run, c, ref, lacking); err != nil {
		return false, errs.Wrap(errs.KindOf(err), "sweep", chunkName(h.Owner, c.id), err)
	}
	return true, nil
}

// wasRemoved reports whether a drive has a tombstone of a chunk. It proves that the chunk was garbage, and that no
// reader held it.
func (s *Sweep) wasRemoved(ctx context.Context, run *sweepRun, chunk storage.ChunkID) bool {
	t := s.cfg.Cluster.Topology()
	for i, id := range run.witnesses {
		store := s.cfg.Cluster.Store(id)
		if store == nil || !active(t, id) {
			continue
		}
		if _, err := headerOf(ctx, store, storage.ShardID{PG: run.pg, Chunk: chunk}); errs.Is(err, errs.Gone) {
			run.witnesses[0], run.witnesses[i] = id, run.witnesses[0]
			return true
		}
	}
	if run.epoch == epochGone { // otherwise, every orphan would cost a request to every drive of the store
		run.witnesses = run.witnesses[:min(len(run.witnesses), placement.ShardsMax)]
	}
	return false
}

// bring copies shards of a chunk that has a reference to the drives that now have their positions and lack them. It
// skips stripes after the end of the chunk, because they have no meaning.
func (s *Sweep) bring(ctx context.Context, run *sweepRun, c *chunk, ref *metapb.ChunkRef, lacking []shard) error {
	for _, sh := range lacking {
		if int(sh.stripe) >= stripesOf(ref) {
			continue
		}
		id := run.id(c, sh)
		to := s.cfg.Cluster.Store(run.successor(sh.index))
		if to == nil || storage.PGID(ref.Pg) != run.pg {
			return errs.New(errs.Unavailable, "", id.String(), "no other drive has this shard, and there is none to take it")
		}
		if err := copyShard(ctx, run.store, to, id, sh.bytes, run.epoch); errs.Is(err, errs.Gone) {
			return nil
		} else if err != nil {
			return err
		}
		s.mu.Lock()
		s.mu.stats.Brought++
		s.mu.Unlock()
	}
	return nil
}

// copyShard copies a shard of n bytes to another drive, and reads it back.
func copyShard(ctx context.Context, from, to storage.ShardStore, id storage.ShardID, n int, epoch storage.Epoch) error {
	h, err := headerOf(ctx, from, id)
	if err != nil {
		return err
	}
	p, back := make([]byte, n), make([]byte, n)
	if err := from.ReadAt(ctx, id, 0, p); err != nil {
		return err
	}
	h.Epoch = epoch
	if err := to.Behind().Append(ctx, h, p, nil); err != nil {
		return err
	}
	if err := to.ReadAt(ctx, id, 0, back); err != nil {
		return err
	}
	if !bytes.Equal(p, back) {
		return errs.New(errs.Corrupt, "", id.String(), "the shard reads otherwise on the drive that took over")
	}
	return nil
}
