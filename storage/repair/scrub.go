package repair

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
)

// ScrubConfig is the configuration of a Scrub. Topology, Stores, Local, Plane and Refers are required. Zero values are
// replaced by the defaults given here.
type ScrubConfig struct {
	Topology  func() *cluster.Topology
	Stores    Stores
	Local     func(storage.DriveID) bool // reports whether a drive is on this node: this node reads its frames
	Plane     Plane
	Refers    Referrer
	Complete  Complete        // called before an orphan is removed
	Damage    *DamageRegistry // receives corrupt shards and shards that could not be repaired; may be nil
	Progress  Progress        // nil: a restart begins a new pass
	Logger    *slog.Logger
	Now       func() time.Time // wall clock, used to estimate ages before querying a range; default time.Now
	PassEvery time.Duration    // time from the end of a pass to the next one; default ScrubPassEvery
	StepBytes int64            // approximate number of bytes after which a step ends; default 4 MiB
	PageMax   int              // list entries per drive kept in memory; default 4096
	StuckMax  int              // maximum number of remembered damaged chunks; default 1000
}

// Scrub is the worker that slowly reads every shard on this node's drives, so that corruption is found while there is
// enough redundancy to repair it. It also finds shards that no drive lists any more (for example, a frame skipped in
// recovery), and orphans. Its steps count bytes, plus a small amount for each shard. The runner should limit it to
// ScrubRate.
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
	cfg   ScrubConfig
	state progress
	saved time.Time
	pos   *scrubPos
	buf   []byte
	bad   *stuck[chunkKey]
	mu    struct {
		sync.Mutex
		stats ScrubStats
	}
}

// ScrubStats contains statistics for status pages. The counts begin at the start of the process.
type ScrubStats struct {
	Bytes, Shards, Chunks int64
	BadShards             int64 // corrupt, or listed but missing
	MissingShards         int64 // referenced, but not listed by any drive
	Healed                int64 // bad and missing shards that were repaired
	OrphansRemoved        int64 // in chunks
	Passes                int64
	PGsDone, PGs          int       // in the current pass
	PassStarted           time.Time // start of the current pass; zero between passes
	PassEnded             time.Time // end of the latest pass; zero if there was none
	Pass, LastPass        ScrubPass // findings of the current pass so far, and of the latest one
}

// ScrubPass contains the findings of a pass.
type ScrubPass struct {
	Shards int64 `json:"shards"` // shards read
	Bad    int64 `json:"bad"`    // corrupt or missing shards
	Healed int64 `json:"healed"` // bad shards that were repaired
}

// scrubPos is the position of a pass within a placement group.
type scrubPos struct {
	pg   cluster.PG
	srcs []*source
	page []chunk
	next storage.ChunkID
	last bool
}

// ScrubPassEvery is the maximum duration of a pass, and also the time from its end to the next pass. So every shard is
// read once in twice this time.
const ScrubPassEvery = 14 * 24 * time.Hour

// scrubRateMin makes a pass over a small amount of data take much less time than that.
const scrubRateMin = 2 << 20

// ScrubRate returns the rate, in units per second, at which a pass over the given number of shards and bytes takes at
// most the time every. The runner decides how much of this rate is possible while clients use the drives.
func ScrubRate(bytes, shards int64, every time.Duration) float64 {
	return max(scrubRateMin, float64(bytes+shards*scrubShardCost)/every.Seconds())
}

// scrubShardCost is added for each shard, because a lookup costs about as much as reading this number of bytes.
const scrubShardCost = 8 << 10

// scrubPiece is the number of bytes read from a shard at a time.
const scrubPiece = 1 << 20

// NewScrub returns a Scrub.
func NewScrub(cfg ScrubConfig) *Scrub {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Logger = defLog(cfg.Logger)
	cfg.PassEvery = defDur(cfg.PassEvery, ScrubPassEvery)
	cfg.StepBytes = int64(defInt(int(cfg.StepBytes), 4<<20))
	cfg.PageMax = defInt(cfg.PageMax, 4096)
	cfg.StuckMax = defInt(cfg.StuckMax, 1000)
	s := &Scrub{cfg: cfg, buf: make([]byte, scrubPiece), bad: newStuck[chunkKey](cfg.StuckMax, time.Minute, time.Minute)}
	s.state = loadProgress(cfg.Progress, cfg.Logger)
	s.mu.stats.PassEnded = msTime(s.state.PassEndedMS)
	s.mu.stats.PassStarted = msTime(s.state.PassStartedMS)
	s.mu.stats.Pass, s.mu.stats.LastPass = s.state.Pass, s.state.LastPass
	return s
}

func msTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// Name returns the name of the worker.
func (s *Scrub) Name() string { return "scrub" }

// Stats returns the current statistics.
func (s *Scrub) Stats() ScrubStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.stats
}

// Problems returns the damaged chunks that could not be repaired, oldest problem first.
func (s *Scrub) Problems() []Problem { return s.bad.list() }

// Step verifies a few megabytes.
func (s *Scrub) Step(ctx context.Context) (done int64, more bool, err error) {
	now := s.cfg.Now()
	if s.state.PassStartedMS == 0 {
		if s.state.PassEndedMS != 0 && cluster.Ago(msTime(s.state.PassEndedMS), now) < s.cfg.PassEvery {
			return 0, false, nil
		}
		s.state = progress{PassStartedMS: now.UnixMilli(), PassEndedMS: s.state.PassEndedMS, LastPass: s.state.LastPass}
		s.publish()
	}
	for done < s.cfg.StepBytes {
		if s.pos == nil && !s.nextPG() {
			s.state = progress{PassEndedMS: s.cfg.Now().UnixMilli(), LastPass: s.Stats().Pass}
			s.publish()
			return done, false, s.save(true)
		}
		if len(s.pos.page) == 0 {
			if s.pos.last {
				s.pos, s.state.PG, s.state.Chunk = nil, s.state.PG+1, storage.ChunkID{}
				if err := s.save(false); err != nil {
					return done, false, err
				}
				continue
			}
			if err := s.nextPage(ctx); err != nil {
				return done, false, err
			}
			continue
		}
		c := &s.pos.page[0]
		n, err := s.check(ctx, c)
		done += n
		if ctx.Err() != nil {
			return done, false, ctx.Err()
		}
		s.note(c, err)
		s.pos.page = s.pos.page[1:]
		if s.state.Chunk = s.pos.next; len(s.pos.page) > 0 {
			s.state.Chunk = s.pos.page[0].id
		}
		if err := s.save(false); err != nil {
			return done, false, err
		}
	}
	return done, true, nil
}

// publish updates the status of the pass.
func (s *Scrub) publish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.PassStartedMS == 0 && !s.mu.stats.PassStarted.IsZero() {
		s.mu.stats.Passes++
	}
	s.mu.stats.PassStarted, s.mu.stats.PassEnded = msTime(s.state.PassStartedMS), msTime(s.state.PassEndedMS)
	s.mu.stats.Pass, s.mu.stats.LastPass = s.state.Pass, s.state.LastPass
}

// nextPG moves to the next group that has a drive on this node, starting with the group in the state.
func (s *Scrub) nextPG() bool {
	t := s.cfg.Topology()
	var ids []storage.PGID
	for id, pg := range t.PGs {
		if slices.ContainsFunc(slices.Concat(pg.Drives, pg.Previous), s.cfg.Local) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	i, _ := slices.BinarySearch(ids, s.state.PG)
	s.mu.Lock()
	s.mu.stats.PGsDone, s.mu.stats.PGs = i, len(ids)
	s.mu.Unlock()
	if i == len(ids) {
		return false
	}
	if ids[i] != s.state.PG {
		s.state.PG, s.state.Chunk = ids[i], storage.ChunkID{}
	}
	pg := t.PGs[ids[i]]
	s.pos = &scrubPos{pg: pg, srcs: sources(t, &pg, s.cfg.Stores), next: s.state.Chunk}
	return true
}

func (s *Scrub) nextPage(ctx context.Context) (err error) {
	p := s.pos
	// The table may have changed since the pass entered the group.
	t := s.cfg.Topology()
	pg, ok := t.PGs[p.pg.ID]
	if !ok {
		p.last, p.page = true, nil
		return nil
	}
	p.pg, p.srcs = pg, sources(t, &pg, s.cfg.Stores)
	p.page, p.next, p.last, err = page(ctx, pg.ID, p.srcs, p.next, s.cfg.PageMax)
	return err
}

func (s *Scrub) note(c *chunk, err error) {
	s.mu.Lock()
	s.mu.stats.Chunks++
	s.mu.Unlock()
	k := chunkKey{s.pos.pg.ID, c.id}
	if err == nil {
		s.bad.clear(k)
		return
	}
	s.bad.failed(k, "chunk "+c.id.String(), err)
	s.cfg.Logger.Error("scrub: damaged chunk", "chunk", c.id, "pg", k.pg, "err", err)
}

// check verifies this node's shards of a chunk, rebuilds bad and missing ones, and removes the chunk if it is an
// orphan. Unless ctx has ended, an error concerns only this chunk.
func (s *Scrub) check(ctx context.Context, c *chunk) (cost int64, err error) {
	p := s.pos
	var bad uint64
	intact := 0 // of the next shards
	for i, sh := range c.shards {
		if !s.cfg.Local(sh.src.drive) {
			continue
		}
		id := storage.ShardID{PG: p.pg.ID, Chunk: c.id, Stripe: sh.stripe, Index: sh.index}
		if v, ok := sh.src.store.(storage.RunVerifier); ok && intact == 0 {
			intact = v.VerifyRun(ctx, id, consecutive(c.shards[i:]))
		}
		if intact > 0 {
			intact--
			cost += int64(sh.bytes) + scrubShardCost
			s.countIntact(sh)
			continue
		}
		n, err := s.read(ctx, sh, id)
		cost += n + scrubShardCost
		switch k := errs.KindOf(err); {
		case err == nil:
		case ctx.Err() != nil:
			return cost, ctx.Err()
		case k == errs.Gone:
			return cost, nil
		case (k == errs.Corrupt || k == errs.NotFound) && s.belongs(sh):
			bad |= 1 << sh.index
			s.add(func(st *ScrubStats) { st.BadShards++; st.Pass.Bad++ })
			if k == errs.Corrupt {
				s.cfg.Damage.RecordCorruption(sh.src.drive, c.id, int(sh.index))
			}
		}
	}
	missing := s.missing(c, c.stripes())
	age := time.Duration(s.cfg.Now().UnixMilli()-c.id.BirthMS()) * time.Millisecond
	old := age > storage.OrphanAge && s.responsible(c)
	if bad|missing == 0 && !old {
		return cost, nil
	}
	h, err := c.header(ctx, p.pg.ID, nil)
	if err != nil {
		return cost, err
	}
	if bad|missing != 0 {
		ref, err := s.cfg.Refers.Ref(ctx, h.Owner, c.id)
		if err != nil {
			return cost, err
		}
		if ref != nil {
			return cost, s.heal(ctx, c, &h, ref, bad)
		}
	}
	if !old {
		return cost, nil
	}
	refers, timeMS, err := s.cfg.Refers.Refers(ctx, h.Owner, c.id)
	if err != nil || refers {
		return cost, err
	}
	return cost, s.orphan(ctx, c, &h, timeMS)
}

// heal rebuilds the bad shards of a chunk that has a reference, and its missing shards within the length in the
// reference.
func (s *Scrub) heal(ctx context.Context, c *chunk, h *storage.ShardHeader, ref *metapb.ChunkRef, bad uint64) error {
	missing := s.missing(c, stripesOf(ref)) &^ bad
	lack := int64(len(indexesOf(missing)))
	s.add(func(st *ScrubStats) { st.MissingShards += lack; st.Pass.Bad += lack })
	indexes := indexesOf(bad | missing)
	if len(indexes) == 0 {
		return nil
	}
	err := s.cfg.Plane.Rebuild(ctx, h.Owner, ref, indexes)
	if errs.Is(err, errs.Gone) {
		return nil
	}
	if err != nil {
		if ctx.Err() == nil {
			s.cfg.Damage.Found(Damage{Owner: h.Owner, Chunk: c.id, Shards: bad | missing, Repair: true, Why: err.Error()})
		}
		return errs.Wrap(errs.KindOf(err), "scrub", fmt.Sprintf("%s shards %v", chunkName(h.Owner, c.id), indexes), err)
	}
	s.add(func(st *ScrubStats) { st.Healed += int64(len(indexes)); st.Pass.Healed += int64(len(indexes)) })
	s.cfg.Logger.Info("scrub: repaired shards", "what", chunkName(h.Owner, c.id), "shards", indexes)
	return nil
}

func (s *Scrub) add(fn func(*ScrubStats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(&s.mu.stats)
}

// read reads an entire shard, which verifies its checksums.
func (s *Scrub) read(ctx context.Context, sh shard, id storage.ShardID) (n int64, err error) {
	read := sh.src.store.ReadAt
	if m, ok := sh.src.store.(storage.MediumReader); ok {
		read = m.ReadMedium
	}
	for off := 0; off < sh.bytes; off += scrubPiece {
		p := s.buf[:min(scrubPiece, sh.bytes-off)]
		if err := read(ctx, id, off, p); err != nil {
			return n, err
		}
		n += int64(len(p))
	}
	s.countIntact(sh)
	return n, nil
}

func (s *Scrub) countIntact(sh shard) {
	s.add(func(st *ScrubStats) { st.Bytes += int64(sh.bytes); st.Shards++; st.Pass.Shards++ })
}

// consecutive returns how many of the first shards have the same drive and index, and consecutive stripes.
func consecutive(shards []shard) int {
	first := shards[0]
	for n, sh := range shards {
		if sh.src != first.src || sh.index != first.index || int(sh.stripe) != int(first.stripe)+n {
			return n
		}
	}
	return len(shards)
}

// belongs reports whether the shard's position still belongs to its drive. The page may have been read long ago, and
// Sweep may have released the shard since.
func (s *Scrub) belongs(sh shard) bool {
	pg := s.cfg.Topology().PGs[s.pos.pg.ID]
	return int(sh.index) < len(pg.Drives) && pg.Drives[sh.index] == sh.src.drive
}

// missing returns the slots that are not dirty and whose drive is reachable and on this node, but does not list the
// slot's shard for all these stripes. It returns none for a chunk that may still be in the process of being written.
func (s *Scrub) missing(c *chunk, stripes int) (bits uint64) {
	if s.cfg.Now().UnixMilli()-c.id.BirthMS() <= writeTimeMax.Milliseconds() {
		return 0
	}
	for i, drive := range s.pos.pg.Drives {
		counted := slices.ContainsFunc(s.pos.srcs, func(x *source) bool { return x.drive == drive && x.err == nil })
		dirty := i < len(s.pos.pg.DirtySince) && s.pos.pg.DirtySince[i] != 0
		if !counted || dirty || !s.cfg.Local(drive) {
			continue // Resync handles dirty slots
		}
		for _, have := range c.found(stripes, &drive) {
			if have&(1<<i) == 0 {
				bits |= 1 << i
			}
		}
	}
	return bits
}

// responsible reports whether this node must query the range about the chunk. The node with the first drive in the
// group's order that lists the chunk does so. Otherwise, the range would get k+m times as many queries.
func (s *Scrub) responsible(c *chunk) bool {
	for _, src := range s.pos.srcs {
		if slices.ContainsFunc(c.shards, func(sh shard) bool { return sh.src == src }) {
			return s.cfg.Local(src.drive)
		}
	}
	return false
}

// orphan removes a chunk if it is old enough. The range of its owner contained no reference to it at timeMS.
func (s *Scrub) orphan(ctx context.Context, c *chunk, h *storage.ShardHeader, timeMS int64) error {
	removed, err := orphans{s.cfg.Plane, s.cfg.Complete, s.cfg.Logger}.remove(ctx, &s.pos.pg, s.pos.srcs, c, h, timeMS)
	if removed {
		s.add(func(st *ScrubStats) { st.OrphansRemoved++ })
	}
	return err
}
