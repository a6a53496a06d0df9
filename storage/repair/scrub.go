package repair

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// ScrubConfig is the configuration of a Scrub. The fields up to Damage are required. Zero values are replaced by the
// defaults given here.
type ScrubConfig struct {
	Cluster   Cluster // a node reads the frames of its own drives, whose contents set the pace
	Rest      RestSchedule
	Plane     Plane
	Refers    Referrer
	Complete  RowChecker      // called before an orphan is removed
	Damage    *DamageRegistry // receives corrupt shards and shards that could not be repaired
	Progress  Progress        // nil: a restart begins a new pass
	Logger    *slog.Logger
	Now       func() time.Time // wall clock, used to estimate ages before querying a range; default time.Now
	PassEvery time.Duration    // period of the passes; default ScrubPassEvery
	PageMax   int              // shards per drive that are sorted and read together; default 4096
	StuckMax  int              // maximum number of remembered damaged chunks; default 1000
	// StartDelay postpones a pass that has become due while the node was off. At first, other nodes are missing and the
	// time of the ranges lags, so the pass would leave the orphans for another period.
	StartDelay time.Duration
}

// Scrub is the worker that slowly reads every shard on this node's drives, so that corruption is found while there is
// enough redundancy to repair it. It also finds shards that no drive lists any more (for example, a frame skipped in
// recovery), and orphans. Each drive is a part of its walk: it first reads its own shards, and then compares the lists
// of some of its placement groups.
//
// # Orphans
//
// A shard is an orphan if no row refers to its chunk: the writer crashed before the commit, or the drive was down when
// the chunk was removed. Scrub removes an orphan only if all of the following conditions hold:
//   - The chunk was created more than storage.OrphanAge ago in the range's own time. Commands that name a chunk older
//     than half of that are rejected (design rule 15), so no new reference can appear later.
//   - The range of the owner's key has no reference to it in a linearizable read, not even in a garbage row.
//   - No rows are missing, as far as the store can determine: its counters match the rows, and so do rows that belong
//     together (Complete).
//   - The frames on all drives that list the chunk have the same owner.
type Scrub struct {
	*walker.Walker[scrubPosition]
	cfg     ScrubConfig
	created time.Time
	bad     *stuck[scrubKey]
	probed  atomic.Int64 // when reviewProblems last ran, in ns since epoch
	epoch   time.Time
	mu      struct {
		sync.Mutex
		stats ScrubStats
	}
}

// scrubKey is a chunk with a problem, and the drive with the bad shard, if any.
type scrubKey struct {
	pg    storage.PGID
	chunk storage.ChunkID
	drive storage.DriveID
}

// ScrubStats contains statistics for status pages. The counts begin at the start of the process.
type ScrubStats struct {
	Bytes, Shards, Chunks int64
	BadShards             int64     // corrupt, or listed but missing
	MissingShards         int64     // referenced, but not listed by any drive
	Healed                int64     // bad and missing shards that were repaired
	OrphansRemoved        int64     // in chunks
	PGsDone, PGs          int       // the progress of the current pass, as a part of this node's placement groups
	PassStarted           time.Time // start of the current pass; zero between passes
	PassEnded             time.Time // end of the latest pass; zero if there was none
	Pass, LastPass        ScrubPass // findings of the current pass so far, and of the latest one
}

// ScrubPass contains the findings of a pass.
type ScrubPass struct {
	Shards int64 // shards read
	Bad    int64 // corrupt or missing shards
	Healed int64 // bad shards that were repaired
}

// Names of the findings in the file.
const countShards, countBad, countHealed = "shards", "bad", "healed"

// scrubPosition is the position of a pass on one drive.
type scrubPosition struct {
	UntilMS int64           `json:"until_ms"`        // see isNew
	Read    bool            `json:"read"`            // all shards have been read
	PG      storage.PGID    `json:"pg"`              // all groups before it have been compared
	Chunk   storage.ChunkID `json:"chunk"`           // all chunks before it have been read, or compared in PG
	Retry   bool            `json:"retry,omitempty"` // the latest attempt has met a shard that the drive cannot read now: see readRun
}

// ScrubPassEvery is the time from the start of a pass to the next one.
const ScrubPassEvery = ScrubPassDays * 24 * time.Hour

// scrubRateMin makes a pass over a small amount of data take much less time than that.
const scrubRateMin = 2 << 20

// ScrubRate returns the rate, in units per second, at which a pass over the given number of shards and bytes takes at
// most the time every.
func ScrubRate(bytes, shards int64, every time.Duration) float64 {
	return max(scrubRateMin, float64(bytes+shards*scrubShardCost)/every.Seconds())
}

// scrubShardCost is added for each shard, because a lookup costs about as much as reading this number of bytes.
const scrubShardCost = 8 << 10

// NewScrub returns a Scrub.
func NewScrub(cfg ScrubConfig) *Scrub {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = defLog(cfg.Logger)
	cfg.PassEvery = defDur(cfg.PassEvery, ScrubPassEvery)
	cfg.PageMax = defInt(cfg.PageMax, 4096)
	cfg.StuckMax = defInt(cfg.StuckMax, 1000)
	s := &Scrub{cfg: cfg, created: cfg.Now(), epoch: time.Now(), bad: newStuck[scrubKey](cfg.StuckMax, time.Minute, time.Hour)}
	s.Walker = walker.New(walker.Config[scrubPosition]{
		Name: "scrub", Period: cfg.PassEvery, Share: walker.ShareMax, File: cfg.Progress, Now: cfg.Now, Parts: s.parts, Walk: s.walk,
	})
	return s
}

// Step implements worker.Worker.
func (s *Scrub) Step(ctx context.Context) (int64, bool, error) {
	if s.reviewProblems(ctx); s.awaitsStartDelay() {
		return 0, false, nil
	}
	return s.Walker.Step(ctx)
}

func (s *Scrub) awaitsStartDelay() bool {
	w := s.Status()
	return w.Began.IsZero() && !w.Ended.IsZero() && topology.Ago(s.created, s.cfg.Now()) < s.cfg.StartDelay
}

func msTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// Stats returns the current statistics.
func (s *Scrub) Stats() ScrubStats {
	s.mu.Lock()
	st := s.mu.stats
	s.mu.Unlock()
	findings := func(n map[string]int64) ScrubPass { return ScrubPass{n[countShards], n[countBad], n[countHealed]} }
	w := s.Status()
	st.PassStarted, st.PassEnded, st.Pass, st.LastPass = w.Began, w.Ended, findings(w.Counts), findings(w.LastCounts)
	if st.PGsDone = st.PGs; !w.Began.IsZero() {
		st.PGsDone = int(w.Done * float64(st.PGs))
	}
	return st
}

func (s *Scrub) add(fn func(*ScrubStats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(&s.mu.stats)
}

// Problems returns the damaged chunks that could not be repaired, oldest problem first.
func (s *Scrub) Problems() []Problem {
	t := s.cfg.Cluster.Topology()
	s.bad.prune(func(k scrubKey) bool { // no pass visits a removed drive again
		d, recorded := t.Drives[k.drive]
		return k.drive.IsZero() || (recorded && d.State != topology.DriveRemoved)
	})
	seen := map[string]bool{}
	return slices.DeleteFunc(s.bad.list(), func(p Problem) bool {
		again := seen[p.What]
		seen[p.What] = true
		return again
	})
}

// reviewEvery limits how long the problem of a chunk outlives its object.
const reviewEvery = time.Minute

// reviewProblems drops the problems that have ended. Otherwise, the status would report them until the next pass.
func (s *Scrub) reviewProblems(ctx context.Context) {
	now, last := int64(time.Since(s.epoch)), s.probed.Load()
	if now-last < int64(reviewEvery) || !s.probed.CompareAndSwap(last, now) {
		return
	}
	s.forgetRemoved(ctx)
	s.retryProblems(ctx)
}

// forgetRemoved drops the problems of chunks that have a tombstone, because no pass visits them again.
func (s *Scrub) forgetRemoved(ctx context.Context) {
	t := s.cfg.Cluster.Topology()
	for _, k := range s.bad.keys() {
		removed := t.Gone(k.pg) || slices.ContainsFunc(t.PGs[k.pg].Drives, func(id storage.DriveID) bool {
			if !s.cfg.Cluster.Local(id) || s.cfg.Rest.Resting(id) {
				return false
			}
			store := s.cfg.Cluster.Store(id)
			return store != nil && errs.Is(probe(ctx, store, storage.ShardID{PG: k.pg, Chunk: k.chunk}), errs.Gone)
		})
		if removed {
			s.bad.clear(k)
		}
	}
}

// retryProblems checks the chunks again whose backoff has ended, unless the DamageRegistry is still doing that. It stops
// at the first failure, because each can take a timeout.
func (s *Scrub) retryProblems(ctx context.Context) {
	for _, k := range s.bad.keys() {
		if _, due := s.bad.ready(k); !due || s.cfg.Damage.has(k.chunk) || s.cfg.Rest.GroupRests(k.pg) {
			continue
		}
		if err := s.checkAgain(ctx, k); err != nil {
			s.bad.failed(k, Item{What: "chunk " + k.chunk.String()}, err)
			return
		}
		s.bad.clear(k)
	}
}

// checkAgain repeats the part of a pass that has found a problem: it reads the drive's shards, or compares the lists.
func (s *Scrub) checkAgain(ctx context.Context, k scrubKey) error {
	t := s.cfg.Cluster.Topology()
	pg := t.PGs[k.pg]
	srcs := sources(t, &pg, s.cfg.Cluster)
	chunks, _, _, err := page(ctx, k.pg, srcs, k.chunk, shardListPage)
	if err != nil {
		return err
	}
	unlisted := errs.New(errs.NotFound, "scrub", k.chunk.String(), "its shards are missing, or their drive does not respond")
	if len(chunks) == 0 || chunks[0].id != k.chunk {
		return unlisted
	}
	d := &driveScrub{Scrub: s}
	if k.drive.IsZero() {
		return d.check(ctx, &pg, srcs, &chunks[0])
	}
	shards := slices.DeleteFunc(chunks[0].shards, func(sh shard) bool { return sh.src.drive != k.drive })
	if len(shards) == 0 {
		return unlisted
	}
	d.store = shards[0].src.store
	for _, sh := range shards {
		id := storage.ShardID{PG: k.pg, Chunk: k.chunk, Stripe: sh.stripe, Index: sh.index}
		if err := d.read(ctx, storage.ShardInfo{ID: id, Bytes: sh.bytes}); err != nil {
			return err
		}
	}
	return nil
}

// note records the result of the work on a chunk, and reports whether it has failed.
func (s *Scrub) note(ctx context.Context, k scrubKey, err error) (failed bool) {
	if err == nil || errs.Is(err, errs.Gone) {
		s.bad.clear(k)
		return false
	}
	if ctx.Err() == nil {
		s.bad.failed(k, Item{What: "chunk " + k.chunk.String()}, err)
		s.cfg.Logger.Error("scrub: damaged chunk", "chunk", k.chunk, "err", err)
	}
	return true
}

// parts returns the drives of this node that are in a placement group.
func (s *Scrub) parts(context.Context) (parts []walker.Part[scrubPosition], _ error) {
	t := s.cfg.Cluster.Topology()
	local, placed, groups := map[storage.DriveID]bool{}, map[storage.DriveID]bool{}, map[storage.PGID]bool{}
	for id, d := range t.Drives {
		if d.State != topology.DriveRemoved && s.cfg.Cluster.Local(id) {
			local[id] = true
		}
	}
	for _, pg := range t.PGs {
		for _, id := range slices.Concat(pg.Drives, pg.Previous) {
			if local[id] {
				placed[id], groups[pg.ID] = true, true
			}
		}
	}
	s.add(func(st *ScrubStats) { st.PGs = len(groups) })
	for id := range placed {
		p := walker.Part[scrubPosition]{
			Name: id.String(), Start: scrubPosition{UntilMS: s.cfg.Now().UnixMilli()}, Away: !active(t, id) || s.cfg.Cluster.Store(id) == nil,
		}
		bytes, shards := s.cfg.Cluster.Held(id)
		p.Size = bytes + shards*scrubShardCost
		parts = append(parts, p)
	}
	return parts, nil
}

// driveScrub is the walk over one drive.
type driveScrub struct {
	*Scrub
	cursor *walker.Cursor[scrubPosition] // nil outside a pass: see checkAgain
	pos    scrubPosition
	drive  storage.DriveID
	store  storage.ShardStore
	buf    []byte
	unread bool // the current batch has a shard that the drive cannot read now

	day     int64         // on which portion began
	portion time.Duration // see addToPortion
}

func (s *Scrub) walk(ctx context.Context, cursor *walker.Cursor[scrubPosition]) error {
	d := &driveScrub{Scrub: s, cursor: cursor, pos: cursor.Position()}
	if unhex(d.drive[:], cursor.Part) {
		d.store = s.cfg.Cluster.Store(d.drive)
	}
	if d.store == nil {
		return errs.New(errs.Unavailable, "scrub", d.drive.Short(), "the drive does not respond")
	}
	if err := d.awaitWindow(ctx); err != nil {
		return err
	}
	if err := d.readShards(ctx); err != nil {
		return err
	}
	return d.compareGroups(ctx)
}

// count adds to the findings of the pass, if there is one.
func (d *driveScrub) count(name string, n int64) {
	if d.cursor != nil {
		d.cursor.Count(name, n)
	}
}

// groups returns the placement groups that may have shards on the drive, in order.
func (d *driveScrub) groups() (ids []storage.PGID) {
	for id, pg := range d.cfg.Cluster.Topology().PGs {
		if slices.Contains(pg.Drives, d.drive) || slices.Contains(pg.Previous, d.drive) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// isNew reports whether a chunk was written after the pass began. It is left to the next one, because clients can write
// faster than scrub reads.
func (d *driveScrub) isNew(c chunk) bool { return d.skipNew(c.id) != c.id }

// skipNew returns the first ID from id on that is not new. A chunk from the future is not: a wrong clock has dated it.
func (d *driveScrub) skipNew(id storage.ChunkID) storage.ChunkID {
	if id.BirthMS() <= d.pos.UntilMS {
		return id
	}
	if future := d.cfg.Now().Add(time.Hour).UnixMilli(); id.BirthMS() < future {
		return storage.NewChunkID(future, 0)
	}
	return id
}

// rest keeps the share of the drive's time, and spreads the pass over its period. Error: ctx's.
func (d *driveScrub) rest(ctx context.Context, began time.Time, units int64) error {
	d.reviewProblems(ctx) // a step can take days
	if err := d.yield(ctx, began); err != nil {
		return err
	}
	bytes, shards := d.cfg.Cluster.Held(d.drive)
	rate := ScrubRate(bytes, shards, walker.Target(d.cfg.PassEvery))
	if d.cursor.Behind() {
		rate *= 2
	}
	usual := time.Duration(float64(units) / rate * float64(time.Second))
	if d.mayRest() {
		return d.addToPortion(ctx, usual)
	}
	retry.Sleep(ctx, usual-time.Since(began))
	return ctx.Err()
}

// heal rebuilds shards of a chunk.
func (d *driveScrub) heal(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, shards uint64) error {
	id, indexes := storage.ChunkID(ref.Id), indexesOf(shards)
	if len(indexes) == 0 {
		return nil
	}
	if err := d.cfg.Plane.Rebuild(ctx, owner, ref, indexes); err != nil {
		if ctx.Err() == nil && !errs.Is(err, errs.Gone) {
			d.cfg.Damage.Found(Damage{Owner: owner, Chunk: id, Shards: shards, Repair: true, Why: err.Error()})
		}
		return errs.Wrap(errs.KindOf(err), "scrub", fmt.Sprintf("%s shards %v", chunkName(owner, id), indexes), err)
	}
	d.add(func(st *ScrubStats) { st.Healed += int64(len(indexes)) })
	d.count(countHealed, int64(len(indexes)))
	d.cfg.Logger.Info("scrub: repaired shards", "what", chunkName(owner, id), "shards", indexes)
	return nil
}
