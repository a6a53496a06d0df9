package repair

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/syncx"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// ReencoderMeta is the metadata plane as used by Reencoder. Reads are linearizable. All calls may be repeated.
type ReencoderMeta interface {
	// Holder returns the version or part that refers to the chunk, in the form of a repair row, or nil if there is none.
	Holder(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (*metapb.RepairRow, error)
	// Written is the same method as in RelinkMeta.
	Written(ctx context.Context, owner storage.Owner) (WrittenRow, error)
	// Data is the same method as in Meta.
	Data(ctx context.Context, row Row) (*metapb.Data, error)
	// Refers is the same method as in Referrer.
	Refers(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (refers bool, timeMS int64, err error)
}

// Planner decides which data is rewritten: repairadapter.Planner.
type Planner interface {
	// NeedReencoding returns the placement groups whose data must be rewritten. Reencoder rewrites the data of those that
	// are closed.
	NeedReencoding(*topology.Topology) []storage.PGID
	// AwaitsSpace reports whether the data of a group must wait, because the drives now lack the space for it.
	AwaitsSpace(*topology.PG) bool
	// Misplaced returns the test of single chunks for the present topology and space.
	Misplaced() placement.Misplaced
}

// ReencoderConfig is the configuration of a Reencoder. The fields up to Complete are required. Zero values are replaced
// by the defaults given here.
type ReencoderConfig struct {
	Meta     ReencoderMeta
	Rewriter *rewrite.Rewriter
	Plane    Plane
	Cluster  Cluster // the node with the first active drive of a group is responsible for it
	Planner  Planner
	Complete RowChecker // called before an orphan is removed
	Logger   *slog.Logger
	Parallel int           // chunks copied at a time, at most two if they are large; default 16
	PageMax  int           // list entries per drive kept in memory; default 4096
	StepTime time.Duration // duration after which a step ends; default 500 ms
}

// Reencoder is the worker that rewrites the data in placement groups that no longer fit the store, because they were
// created when the store had fewer or more drives or zones. It uses the lists of the groups' drives. So it finds every
// version and part, independently of the bucket's rules, locks and classes, and does not have to read the metadata of
// all other objects. It starts with the least redundant groups.
//
// A chunk to which no version or part refers is garbage, which the collector removes, or belongs to a write in
// progress, or is an orphan. Reencoder removes orphans by the rules of Scrub, because waiting for Scrub would take
// weeks. Reencoder repeats its pass over the group, with increasing intervals, until the group is empty and is removed.
//
// Like all reads for repair, the reads of Reencoder are not registered with the pins of the gateway. If a chunk is
// removed in the meantime, the read returns Gone, and there is nothing to rewrite.
type Reencoder struct {
	cfg    ReencoderConfig
	groups map[storage.PGID]*reencodeState
	seen   uint64 // version of the topology from which groups was built
	run    *reencodePass
	warner warner
	mu     struct {
		sync.Mutex
		status    []ReencodeGroup
		left      int64
		misplaced []NamedChunk // up to misplacedMax
	}
}

// ReencodeGroup is the data of a placement group that is not rewritten yet.
type ReencodeGroup struct {
	PG     storage.PGID `json:"pg"`
	Chunks int64        `json:"chunks"`
	Bytes  int64        `json:"bytes"` // as stored, without parity and copies
}

// reencodeState is a group for which this node is responsible.
type reencodeState struct {
	pg      topology.PG
	left    ReencodeGroup
	counted bool
	passed  bool // since then, left contains only the chunks that failed
	next    time.Time
	idle    int // consecutive passes that rewrote nothing
}

// reencodePass is a pass over a group. The first pass only counts.
type reencodePass struct {
	*reencodeState
	srcs      []*source
	cursor    storage.ChunkID
	page      []chunk
	last      bool
	count     ReencodeGroup // counted chunks, or chunks that failed
	reencoded int64
	inRow     int // consecutive failures
	err       error
}

// reencodeFailuresMax is the number of consecutive failures after which a pass is interrupted for a while, because
// there is no space or no quorum.
const reencodeFailuresMax = 16

// NewReencoder returns a Reencoder.
func NewReencoder(cfg ReencoderConfig) *Reencoder {
	cfg.Parallel, cfg.PageMax = defInt(cfg.Parallel, 16), defInt(cfg.PageMax, 4096)
	cfg.StepTime, cfg.Logger = defDur(cfg.StepTime, 500*time.Millisecond), defLog(cfg.Logger)
	return &Reencoder{cfg: cfg, groups: map[storage.PGID]*reencodeState{}, warner: warner{log: cfg.Logger}}
}

// Name returns the name of the worker.
func (l *Reencoder) Name() string { return "lift" }

// Left returns the known number of remaining chunks.
func (l *Reencoder) Left() (int64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.left, true
}

// Status returns the remaining data of each group that this node is responsible for and has counted.
func (l *Reencoder) Status() []ReencodeGroup {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.status
}

// Step continues with one group for a while.
func (l *Reencoder) Step(ctx context.Context) (done int64, more bool, err error) {
	t := l.cfg.Cluster.Topology()
	l.refreshGroups(t)
	if l.run == nil {
		g := l.pick()
		if g == nil {
			return l.rewriteMisplaced(ctx)
		}
		l.run = &reencodePass{reencodeState: g, srcs: sources(t, &g.pg, l.cfg.Cluster), count: ReencodeGroup{PG: g.pg.ID}}
	}
	defer l.publish()
	run := l.run
	for start := time.Now(); time.Since(start) < l.cfg.StepTime; {
		if len(run.page) == 0 {
			if run.last {
				l.end(run)
				return done, true, nil
			}
			if err := l.nextPage(ctx, run); err != nil {
				return done, false, l.giveUp(ctx, run, err)
			}
			continue
		}
		if !run.counted {
			for i := range run.page {
				run.count.Chunks++
				run.count.Bytes += run.page[i].dataBytes(int(run.pg.Scheme.K))
			}
			run.page = nil
			continue
		}
		if l.cfg.Planner.AwaitsSpace(&run.pg) {
			return done, false, l.giveUp(ctx, run, errs.New(errs.DriveFull, "", "", "the remaining space is for uploads: delete objects or snapshots of the file system, or add drives"))
		}
		batch := run.page[:l.together(run)]
		run.page = run.page[len(batch):]
		done += l.batch(ctx, run, batch)
		if ctx.Err() != nil {
			l.run = nil
			return done, false, ctx.Err()
		}
		if run.inRow >= reencodeFailuresMax {
			return done, false, l.giveUp(ctx, run, run.err)
		}
	}
	return done, true, nil
}

// together returns how many of the next chunks are copied at the same time: as many as possible for small ones, because
// copying them consists mostly of waiting.
func (l *Reencoder) together(run *reencodePass) int {
	n, bytes := 0, int64(0)
	for n < min(l.cfg.Parallel, len(run.page)) && (n < 2 || bytes < reencodeBytesMax) {
		bytes += run.page[n].dataBytes(int(run.pg.Scheme.K))
		n++
	}
	return n
}

// reencodeBytesMax limits the bytes that are copied at the same time if there are more than two chunks.
const reencodeBytesMax = 4 << 20

// refreshGroups updates the groups from the topology.
func (l *Reencoder) refreshGroups(t *topology.Topology) {
	if t.Version == l.seen {
		return
	}
	l.seen = t.Version
	old := l.groups
	l.groups = map[storage.PGID]*reencodeState{}
	for _, id := range l.cfg.Planner.NeedReencoding(t) {
		pg := t.PGs[id]
		if !l.mine(t, &pg) {
			continue
		}
		g := old[id]
		if g == nil {
			g = &reencodeState{left: ReencodeGroup{PG: id}}
		}
		if pg.Epoch != g.pg.Epoch { // it was closed, or a drive is back
			g.next, g.idle = time.Time{}, 0
			if l.run != nil && l.run.reencodeState == g {
				l.run = nil
			}
		}
		g.pg = pg
		l.groups[id] = g
	}
	if l.run != nil && l.groups[l.run.pg.ID] != l.run.reencodeState {
		l.run = nil
	}
	l.publish()
}

func (l *Reencoder) mine(t *topology.Topology, pg *topology.PG) bool {
	i := slices.IndexFunc(pg.Drives, func(id storage.DriveID) bool { return active(t, id) })
	return i >= 0 && l.cfg.Cluster.Local(pg.Drives[i])
}

// pick returns the next group: one that was not counted yet or, if there is none, the closed group with the least
// redundancy.
func (l *Reencoder) pick() (best *reencodeState) {
	now := time.Now()
	order := func(g *reencodeState) int {
		if !g.counted {
			return -1
		}
		return int(g.pg.Scheme.M)
	}
	for _, g := range l.groups {
		if now.Before(g.next) || g.counted && !g.pg.Closed {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(order(g), order(best)), cmp.Compare(g.pg.ID, best.pg.ID)) < 0 {
			best = g
		}
	}
	return best
}

func (l *Reencoder) nextPage(ctx context.Context, run *reencodePass) (err error) {
	if run.page, run.cursor, run.last, err = page(ctx, run.pg.ID, run.srcs, run.cursor, l.cfg.PageMax); err != nil {
		return err
	}
	for _, s := range run.srcs {
		if s.err != nil {
			return s.err // otherwise, chunks that only this drive lists would be skipped
		}
	}
	return nil
}

// giveUp interrupts a pass for a while.
func (l *Reencoder) giveUp(ctx context.Context, run *reencodePass, err error) error {
	l.run = nil
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if run.idle++; run.reencoded > 0 { // the space of their originals is about to return
		run.idle = 1
	}
	run.next = time.Now().Add(retry.Delay(reencodeRetryMin, reencodeRetryMax, run.idle))
	return errs.Wrap(errs.KindOf(err), "lift", fmt.Sprintf("placement group %d", run.pg.ID), err)
}

// Interval between two passes over a group. The chunks that were rewritten are garbage for a moment.
const (
	reencodeRetryMin = 5 * time.Second
	reencodeRetryMax = 10 * time.Minute
)

// end completes a pass that has reached the end of the group.
func (l *Reencoder) end(run *reencodePass) {
	l.run = nil
	run.left = run.count
	if !run.counted {
		run.counted = true
		return
	}
	run.passed = true
	if run.idle++; run.reencoded > 0 {
		run.idle = 1
	}
	run.next = time.Now().Add(retry.Delay(reencodeRetryMin, reencodeRetryMax, run.idle))
	if run.reencoded > 0 {
		l.cfg.Logger.Info("rewrote data in placement groups that fit the store", "from", run.pg.ID, "chunks", run.reencoded, "left", run.count.Chunks)
	}
}

// publish updates the status.
func (l *Reencoder) publish() {
	var out []ReencodeGroup
	left := int64(0)
	for _, g := range l.groups {
		if g.counted {
			out = append(out, g.left)
			left += g.left.Chunks
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.status, l.mu.left = out, left
}

// batch rewrites some chunks at the same time, but only one per key, because each rewrite changes the version.
func (l *Reencoder) batch(ctx context.Context, run *reencodePass, batch []chunk) (done int64) {
	type result struct {
		reencoded bool
		err       error
	}
	results := make([]result, len(batch))
	var keys syncx.KeyedMutex[storage.Owner]
	var wg sync.WaitGroup
	for i := range batch {
		wg.Go(func() { results[i].reencoded, results[i].err = l.reencode(ctx, run, &batch[i], &keys) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return 0
	}
	for i, r := range results {
		size := batch[i].dataBytes(int(run.pg.Scheme.K))
		if r.err != nil {
			run.count.Chunks, run.count.Bytes = run.count.Chunks+1, run.count.Bytes+size
			run.inRow, run.err = run.inRow+1, r.err
			l.warner.warn(ctx, "failed to rewrite chunk, will retry", r.err, "chunk", batch[i].id, "pg", run.pg.ID)
			continue
		}
		if run.inRow = 0; r.reencoded {
			run.reencoded++
		}
		if !run.passed {
			run.left.Chunks, run.left.Bytes = max(0, run.left.Chunks-1), max(0, run.left.Bytes-size)
		}
		done++
	}
	return done
}

// reencode rewrites one chunk. If it returns no error, the chunk needs no more work.
func (l *Reencoder) reencode(ctx context.Context, run *reencodePass, c *chunk,
	keys *syncx.KeyedMutex[storage.Owner]) (reencoded bool, err error) {
	h, err := c.header(ctx, run.pg.ID, nil)
	if errs.Is(err, errs.Gone) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer keys.Lock(h.Owner)()
	reencoded, held, err := l.rewrite(ctx, h.Owner, c.id, l.classAfter(run.pg.Class))
	if !held {
		return false, l.handleOrphan(ctx, run, c, &h)
	}
	return reencoded, err
}

// Rewrite moves the data of a chunk to a new one. If it returns nil, no version or part refers to the old one. It is safe
// for concurrent use.
func (l *Reencoder) Rewrite(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error {
	_, _, err := l.rewrite(ctx, owner, storage.ChunkID(ref.Id), l.classAfter(l.cfg.Cluster.Topology().PGs[storage.PGID(ref.Pg)].Class))
	return err
}

// classAfter returns the argument of rewrite for a chunk in a group of a class.
func (l *Reencoder) classAfter(group storage.StorageClass) func(storage.StorageClass) storage.StorageClass {
	return func(object storage.StorageClass) storage.StorageClass {
		return placement.RewriteClass(l.cfg.Cluster.Topology(), group, cmp.Or(object, group))
	}
}

// rewrite stores a chunk again. classFor chooses the class, given that of its object. held is false only if it is
// certain that no version or part refers to the chunk.
func (l *Reencoder) rewrite(ctx context.Context, owner storage.Owner, id storage.ChunkID,
	classFor func(storage.StorageClass) storage.StorageClass) (rewritten, held bool, err error) {
	for range 3 { // the version may be changed at the same time
		holder, err := l.cfg.Meta.Holder(ctx, owner, id)
		if err != nil {
			return false, true, err
		}
		if holder == nil {
			return false, false, nil
		}
		row := Row{ID: RowID{Bucket: owner.Bucket, Key: owner.Key}, Row: holder}
		data, err := l.cfg.Meta.Data(ctx, row)
		if err != nil {
			return false, true, err
		}
		is := func(ref *metapb.ChunkRef) bool { return string(ref.Id) == string(id[:]) }
		if !slices.ContainsFunc(data.GetChunks(), is) {
			continue
		}
		w, err := l.cfg.Meta.Written(ctx, owner)
		if err != nil {
			return false, true, err
		}
		_, ok, err := l.cfg.Rewriter.Do(ctx, &rewrite.Job{
			Owner: owner, Class: classFor(w.Class), Data: data, Moves: is,
			Op: &metapb.RewriteDataOp{
				Bucket: uint64(owner.Bucket), Key: []byte(owner.Key), VersionSeq: holder.VersionSeq, UploadSeq: holder.UploadSeq, Part: holder.Part,
				WriteId: holder.WriteId,
			},
		})
		if ok || err != nil {
			return ok, true, err
		}
	}
	return false, true, errs.New(errs.Conflict, "lift", chunkName(owner, id), "it is changed again and again")
}

// handleOrphan handles a chunk to which no version or part refers: it removes the chunk if it is an orphan.
func (l *Reencoder) handleOrphan(ctx context.Context, run *reencodePass, c *chunk, h *storage.ShardHeader) error {
	if l.cfg.Rewriter.BirthMS()-c.id.BirthMS() <= storage.OrphanAge.Milliseconds() {
		return nil
	}
	refers, timeMS, err := l.cfg.Meta.Refers(ctx, h.Owner, c.id)
	if err != nil || refers {
		return err
	}
	_, err = orphans{l.cfg.Plane, l.cfg.Complete, l.cfg.Logger}.remove(ctx, &run.pg, run.srcs, c, h, timeMS)
	return err
}

// dataBytes returns the approximate number of data bytes in a chunk: for each stripe, k times the length of a shard.
func (c *chunk) dataBytes(k int) (n int64) {
	sizes := make([]int, c.stripes())
	for _, s := range c.shards {
		sizes[s.stripe] = s.bytes
	}
	for _, size := range sizes {
		n += int64(k) * int64(size)
	}
	return n
}
