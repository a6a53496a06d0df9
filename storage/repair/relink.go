package repair

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/storage/compress"
	"cairn/storage/crypt"
	"cairn/storage/errs"
)

// RelinkMeta is the metadata plane as used by Relink. Reads are linearizable. All calls may be repeated.
type RelinkMeta interface {
	Referrer
	// Written returns the version or part that a write created, in the form of a repair row. Row is nil if it no longer
	// exists.
	Written(ctx context.Context, owner storage.Owner) (WrittenRow, error)
	// Adopt records a placement group again. When it returns, the topology contains the group.
	Adopt(ctx context.Context, pg *metapb.SysPG) error
	// Rewrite proposes the command RewriteData. It returns Conflict if the data was changed since it was read.
	Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error
	// Relinked ends the search that began with a restore.
	Relinked(ctx context.Context, sinceMS int64) error
}

// WrittenRow is the result of a write.
type WrittenRow struct {
	Row   *metapb.RepairRow
	Data  *metapb.Data
	Class storage.StorageClass // whose placement groups the version or upload uses

	Size       uint64
	ETag       string
	Encryption *metapb.Encryption // of the version, or of the version to which the part belongs
}

// RelinkConfig is the configuration of a Relink. All fields except Here, Complete, Logger and the numbers are required.
type RelinkConfig struct {
	Meta     RelinkMeta
	Keys     RelinkKeys
	Bodies   *compress.Plane
	Crypt    *crypt.Crypt
	Topology func() *cluster.Topology
	Stores   Stores
	Here     func() bool // whether this node works for the entire store; nil means yes
	// Complete reports whether the topology contains all existing drives. After a restore, the drives that joined after
	// the backup must first be recorded again. If Complete returns false, the search ends when the drives have not changed
	// for Settle. nil is the same as always false.
	Complete func(ctx context.Context) bool
	Logger   *slog.Logger
	PageMax  int           // list entries per drive kept in memory; default 4096
	HeldMax  int           // chunks kept in memory because their write has others; further chunks are left to other passes; default 100,000
	StepTime time.Duration // duration after which a step ends; default 500 ms
	Retry    time.Duration // time before the next pass; default 20 s
	Settle   time.Duration // see Complete; default 3 min
}

// Relink is the worker that completes a restore from a backup. The rows in the backup refer to the chunks at the time
// of the backup. Data that was rewritten since, because the store grew, encrypted it or moved it to another storage
// class, is in other chunks of the same write. Relink reads the lists of the drives, determines the owners of the
// chunks, and updates the rows to refer to the existing chunks.
//
// Relink changes a row only if the row's data is certainly lost, and the replacement is complete and certainly belongs
// to the row (see assembly). Until Relink has seen all drives, no chunk without references may be released.
//
// Most writes have one chunk, and are linked when it is found. The chunks of larger writes are collected until the end
// of a pass. If there are too many, the pass keeps those with the lowest write IDs, and the next pass continues with
// the others. So a round of passes covers everything, even with little memory.
type Relink struct {
	cfg    RelinkConfig
	run    *relinkRun
	next   time.Time
	round  relinkRound
	since  time.Time // the drives have not changed since then
	warner warner
	mu     struct {
		sync.Mutex
		stats RelinkStats
	}
}

// relinkRound contains the results of the passes in a round.
type relinkRound struct {
	drives []storage.DriveID // drives that were queried
	from   storage.WriteID   // writes before this ID are done
	failed int               // chunks that could not be handled now
	unsure []storage.Owner   // writes whose data on the drives is incomplete or uncertain; at most unsureTold
	more   int64             // number of further such writes
	linked int64             // value of RelinkStats.Linked at the start of the round
}

// RelinkStats contains statistics since the start of the process.
type RelinkStats struct {
	Looked int64 // checked chunks
	Linked int64 // linked versions and parts
	Unsure int64 // versions and parts in the latest pass whose data on the drives is incomplete or uncertain
	Waits  bool  // waiting for drives that are down
}

// relinkRun is a pass over all data on the drives.
type relinkRun struct {
	since   int64
	drives  []storage.DriveID // drives that were queried
	holders map[storage.PGID][]storage.DriveID
	pgs     []storage.PGID
	srcs    []*source // for pgs[0]; nil if it has not begun
	from    storage.ChunkID
	spares  func(crypt.SpareName) [][32]byte
	failed  int

	pending map[storage.Owner][]*metapb.ChunkRef // chunks of writes that are not complete yet
	held    int                                  // number of chunks in pending
	writes  [2]storage.WriteID                   // range of writes in pending: the first one, and the end (exclusive); zero: no end
}

// hold keeps a chunk until the end of the pass, unless its write belongs to another pass.
func (r *relinkRun) hold(owner storage.Owner, ref *metapb.ChunkRef, most int) {
	before := func(a, b storage.WriteID) bool { return bytes.Compare(a[:], b[:]) < 0 }
	if before(owner.Write, r.writes[0]) || !r.writes[1].IsZero() && !before(owner.Write, r.writes[1]) {
		return
	}
	r.pending[owner] = append(r.pending[owner], ref)
	if r.held++; r.held <= most || len(r.pending) < 2 {
		return
	}
	var writes []storage.WriteID
	for o := range r.pending {
		writes = append(writes, o.Write)
	}
	slices.SortFunc(writes, func(a, b storage.WriteID) int { return bytes.Compare(a[:], b[:]) })
	r.writes[1] = writes[len(writes)/2]
	for o, refs := range r.pending {
		if !before(o.Write, r.writes[1]) {
			r.held -= len(refs)
			delete(r.pending, o)
		}
	}
}

// NewRelink returns a Relink.
func NewRelink(cfg RelinkConfig) *Relink {
	cfg.PageMax, cfg.StepTime, cfg.Retry = defInt(cfg.PageMax, 4096), defDur(cfg.StepTime, 500*time.Millisecond), defDur(cfg.Retry, 20*time.Second)
	cfg.Settle, cfg.HeldMax = defDur(cfg.Settle, 3*time.Minute), defInt(cfg.HeldMax, 100_000)
	cfg.Logger = defLog(cfg.Logger)
	return &Relink{cfg: cfg, warner: warner{log: cfg.Logger}}
}

// Name returns the name of the worker.
func (r *Relink) Name() string { return "relink" }

// Stats returns the current statistics.
func (r *Relink) Stats() RelinkStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.stats
}

func (r *Relink) count(fn func(*RelinkStats)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn(&r.mu.stats)
}

// Step checks some chunks.
func (r *Relink) Step(ctx context.Context) (done int64, more bool, err error) {
	t := r.cfg.Topology()
	if t.Relink == 0 || t.Format < cluster.Format3 || r.cfg.Here != nil && !r.cfg.Here() {
		r.run = nil
		return 0, false, nil
	}
	if r.run == nil {
		if time.Now().Before(r.next) {
			return 0, false, nil
		}
		if r.run, err = r.begin(ctx, t); err != nil {
			return 0, false, err
		}
	}
	for start := time.Now(); time.Since(start) < r.cfg.StepTime; {
		if len(r.run.pgs) == 0 && len(r.run.pending) == 0 {
			return done, false, r.end(ctx)
		}
		pass := r.page
		if len(r.run.pgs) == 0 {
			pass = r.settle
		}
		n, err := pass(ctx)
		if done += n; err != nil {
			r.run, r.next = nil, time.Now().Add(r.cfg.Retry)
			return done, false, err
		}
	}
	return done, true, nil
}

// begin queries all active drives for the placement groups of which they have data.
func (r *Relink) begin(ctx context.Context, t *cluster.Topology) (*relinkRun, error) {
	run := &relinkRun{since: t.Relink, drives: upDrives(t), holders: map[storage.PGID][]storage.DriveID{}, pending: map[storage.Owner][]*metapb.ChunkRef{}}
	for _, id := range run.drives {
		sizer, ok := r.cfg.Stores(id).(storage.Sizer)
		if !ok {
			return nil, errs.New(errs.Unavailable, "relink", id.Short(), "the drive cannot list its shards now")
		}
		sizes, err := sizer.Sizes(ctx)
		if err != nil {
			return nil, err
		}
		for pg := range sizes {
			run.holders[pg] = append(run.holders[pg], id)
		}
	}
	if !slices.Equal(run.drives, r.round.drives) {
		r.round, r.since = relinkRound{drives: run.drives, linked: r.Stats().Linked}, time.Now()
	}
	run.writes[0] = r.round.from
	var err error
	if run.spares, err = r.cfg.Keys.Spares(); err != nil {
		return nil, err
	}
	run.pgs = slices.Sorted(maps.Keys(run.holders))
	return run, nil
}

// upDrives returns the active drives, in order.
func upDrives(t *cluster.Topology) (ids []storage.DriveID) {
	for _, d := range t.SortedDrives() {
		if d.State == cluster.DriveActive {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// end completes a pass. The search ends when a round has covered all existing drives.
func (r *Relink) end(ctx context.Context) error {
	run, t := r.run, r.cfg.Topology()
	r.run, r.next = nil, time.Now().Add(r.cfg.Retry)
	round := &r.round
	round.failed += run.failed
	waits := len(run.drives) != len(t.SortedDrives())
	r.count(func(s *RelinkStats) { s.Unsure, s.Waits = int64(len(round.unsure))+round.more, waits })
	if !slices.Equal(run.drives, upDrives(t)) {
		r.next = time.Time{} // drives were added or removed
		return nil
	}
	if round.from = run.writes[1]; !round.from.IsZero() {
		r.next = time.Time{}
		return nil
	}
	over := *round
	*round = relinkRound{drives: over.drives, linked: r.Stats().Linked}
	if waits || over.failed > 0 || time.Since(r.since) < r.cfg.Settle && !r.complete(ctx, &over) {
		return nil
	}
	for _, owner := range over.unsure { // the log does not list an entire store: the total number follows below
		r.cfg.Logger.Warn("restored object lacks data, no certain match found on the drives", "bucket", owner.Bucket, "key", string(owner.Key), "write", owner.Write)
	}
	if err := r.cfg.Meta.Relinked(ctx, run.since); err != nil {
		return err
	}
	r.cfg.Logger.Info("finished linking restored objects to data on the drives", "linked", r.Stats().Linked, "unsure", int64(len(over.unsure))+over.more)
	return nil
}

// complete reports whether another round would find nothing new: this round has linked nothing, there is no uncertain
// data, and there are no other drives.
func (r *Relink) complete(ctx context.Context, round *relinkRound) bool {
	return round.linked == r.Stats().Linked && len(round.unsure) == 0 && round.more == 0 && r.cfg.Complete != nil && r.cfg.Complete(ctx)
}

// settle assembles one write after all its chunks were seen.
func (r *Relink) settle(ctx context.Context) (done int64, err error) {
	run := r.run
	for owner, found := range run.pending {
		delete(run.pending, owner)
		w, err := r.cfg.Meta.Written(ctx, owner)
		var lost []*metapb.ChunkRef
		if err == nil && w.Row != nil {
			lost, err = r.lost(ctx, owner, w.Data)
		}
		if err == nil && len(lost) > 0 {
			t := r.cfg.Topology()
			found = slices.DeleteFunc(found, func(ref *metapb.ChunkRef) bool { _, known := t.PGs[storage.PGID(ref.Pg)]; return !known })
			var linked bool
			if linked, err = r.link(ctx, owner, &w, lost, found); err == nil && !linked {
				r.round.lacks(owner)
			}
		}
		return 1, r.failed(ctx, err, "key", string(owner.Key))
	}
	return 0, nil
}

// unsureTold is the maximum number of objects that are logged.
const unsureTold = 100

func (r *relinkRound) lacks(owner storage.Owner) {
	if len(r.unsure) < unsureTold {
		r.unsure = append(r.unsure, owner)
	} else {
		r.more++
	}
}

// failed records that a write must be checked again, unless it was removed in the meantime. It returns only errors of
// ctx.
func (r *Relink) failed(ctx context.Context, err error, args ...any) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if k := errs.KindOf(err); err != nil && k != errs.Gone && k != errs.NotFound {
		r.run.failed++
		r.warner.warn("failed to link data of restored object, will retry", append(args, "err", err)...)
	}
	return nil
}

// page checks the next chunks of a placement group.
func (r *Relink) page(ctx context.Context) (done int64, err error) {
	run := r.run
	pg := run.pgs[0]
	if run.srcs == nil {
		for _, id := range run.holders[pg] {
			store := r.cfg.Stores(id)
			if store == nil {
				return 0, errs.New(errs.Unavailable, "relink", id.Short(), "the drive does not respond")
			}
			run.srcs = append(run.srcs, &source{drive: id, store: store})
		}
		run.from = storage.NewChunkID(run.since, 0)
	}
	chunks, next, last, err := page(ctx, pg, run.srcs, run.from, r.cfg.PageMax)
	if err != nil {
		return 0, err
	}
	for _, s := range run.srcs {
		if s.err != nil {
			return 0, s.err
		}
	}
	for i := range chunks {
		if err := r.failed(ctx, r.look(ctx, pg, chunks, &chunks[i]), "chunk", chunks[i].id, "pg", pg); err != nil {
			return done, err
		}
		done++
	}
	r.count(func(s *RelinkStats) { s.Looked += done })
	if run.from = next; last {
		run.pgs, run.srcs = run.pgs[1:], nil
	}
	return done, nil
}

// look links a chunk to the row of its write if the write has no other chunk. Otherwise, it keeps the chunk until the
// end of the pass.
func (r *Relink) look(ctx context.Context, pg storage.PGID, all []chunk, c *chunk) error {
	h, err := c.header(ctx, pg, nil)
	if err != nil || h.Layout.Length <= 0 {
		return err
	}
	ref := refOf(&h, h.Epoch)
	if !c.enough(stripesOf(ref), int(ref.K)) {
		return nil
	}
	w, err := r.cfg.Meta.Written(ctx, h.Owner)
	if err != nil || w.Row == nil || slices.ContainsFunc(w.Data.GetChunks(), func(ref *metapb.ChunkRef) bool { return bytes.Equal(ref.Id, c.id[:]) }) {
		return err
	}
	if _, known := r.run.pending[h.Owner]; !known {
		if lost, err := r.lost(ctx, h.Owner, w.Data); err != nil || len(lost) == 0 {
			return err
		}
	}
	t := r.cfg.Topology()
	if _, known := t.PGs[pg]; !known {
		row := r.forgotten(t, pg, all, &h)
		if row == nil {
			r.run.hold(h.Owner, ref, r.cfg.HeldMax) // its drives are not recorded again yet, or are lost
			return nil
		}
		// The drives do not record the class of a group. This one is wrong if the object has changed its class since the
		// backup, so rewrites do not rely on it (placement.RewriteClass).
		row.StorageClass = string(w.Class)
		if err := r.cfg.Meta.Adopt(ctx, row); err != nil {
			return err
		}
		t = r.cfg.Topology()
	}
	ref.Missing = missingOf(t.PGs[pg].Drives, c, stripesOf(ref))
	if w.Size <= storage.ChunkBytesMax {
		if linked, err := r.link(ctx, h.Owner, &w, w.Data.Chunks, []*metapb.ChunkRef{ref}); linked || err != nil {
			return err
		}
	}
	r.run.hold(h.Owner, ref, r.cfg.HeldMax)
	return nil
}

// lost returns the chunks in data that certainly have too few remaining shards. After an error, nothing is known.
func (r *Relink) lost(ctx context.Context, owner storage.Owner, data *metapb.Data) (lost []*metapb.ChunkRef, err error) {
	x := examiner{topology: r.cfg.Topology(), stores: r.cfg.Stores, refers: r.cfg.Meta}
	for _, ref := range data.GetChunks() {
		d, err := x.examine(ctx, owner, ref, 1<<(ref.K+ref.M)-1)
		if err != nil {
			return nil, err
		}
		if d.Lost {
			lost = append(lost, ref)
		}
	}
	return lost, nil
}

// missingOf returns a bit mask of the shards that the drives of a group do not list for all stripes.
func missingOf(drives []storage.DriveID, c *chunk, stripes int) (missing uint64) {
	for i, id := range drives {
		for _, have := range c.found(stripes, &id) {
			if have&(1<<i) == 0 {
				missing |= 1 << i
			}
		}
	}
	return missing
}

// forgotten reconstructs the row of a placement group from the lists of its drives. It returns nil if that is not
// possible. A position without any data on a drive gets another drive, which is then filled.
func (r *Relink) forgotten(t *cluster.Topology, pg storage.PGID, all []chunk, h *storage.ShardHeader) *metapb.SysPG {
	n := h.Layout.Scheme.Shards()
	drives, latest := make([]storage.DriveID, n), make([]storage.ChunkID, n)
	for i := range all {
		for _, sh := range all[i].shards {
			if int(sh.index) < n && bytes.Compare(all[i].id[:], latest[sh.index][:]) >= 0 {
				drives[sh.index], latest[sh.index] = sh.src.drive, all[i].id
			}
		}
	}
	row := &metapb.SysPG{Id: uint32(pg), K: uint32(h.Layout.Scheme.K), M: uint32(h.Layout.Scheme.M), Previous: make([][]byte, n), DirtySince: make([]uint64, n)}
	row.Epoch = cluster.EraOf(t.Version).Count(uint64(h.Epoch))
	for i := range drives {
		if drives[i].IsZero() {
			free := slices.IndexFunc(r.run.drives, func(id storage.DriveID) bool { return !slices.Contains(drives, id) })
			if free < 0 {
				return nil
			}
			drives[i], row.DirtySince[i] = r.run.drives[free], 1
		}
		row.Drives = append(row.Drives, drives[i][:])
	}
	return row
}

// link makes a version or part refer to the found chunks instead of the lost ones, if they are certainly its data.
func (r *Relink) link(ctx context.Context, owner storage.Owner, w *WrittenRow, lost, found []*metapb.ChunkRef) (bool, error) {
	left := slices.DeleteFunc(slices.Clone(w.Data.Chunks), func(ref *metapb.ChunkRef) bool { return slices.Contains(lost, ref) })
	ctx = chunkio.Background(ctx)
	data, err := assemble(ctx, &r.cfg, r.run.spares, owner, w, left, found)
	if err != nil || data == nil {
		return false, err
	}
	op := &metapb.RewriteDataOp{
		Bucket: uint64(owner.Bucket), Key: []byte(owner.Key), VersionSeq: w.Row.VersionSeq, UploadSeq: w.Row.UploadSeq, Part: w.Row.Part, WriteId: w.Row.WriteId,
		Generation: w.Data.Generation, Found: true, Data: data,
	}
	if data.Seal != nil && w.Row.VersionSeq != 0 && w.Encryption == nil {
		op.Encryption = &metapb.Encryption{Mode: metapb.Encryption_SSE_S3}
	}
	for _, ref := range data.Chunks {
		op.Kept = append(op.Kept, ref.Id) // whatever the result is, none of them is garbage
	}
	for _, ref := range w.Data.Chunks {
		if !slices.ContainsFunc(op.Kept, func(id []byte) bool { return bytes.Equal(id, ref.Id) }) {
			op.Release = append(op.Release, ref)
		}
	}
	if err := r.cfg.Meta.Rewrite(ctx, op); err != nil { // Conflict: the row was changed, so another pass checks it again
		return false, err
	}
	r.count(func(s *RelinkStats) { s.Linked++ })
	return true, nil
}
