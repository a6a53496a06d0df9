package repair

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// RelinkMeta is the metadata plane as used by Relink. Reads are linearizable. All calls may be repeated.
type RelinkMeta interface {
	Referrer
	// Written returns the version or part that a write created, in the form of a repair row. Row is nil if it no longer
	// exists.
	Written(ctx context.Context, owner storage.Owner) (WrittenRow, error)
	// Adopt records a placement group again. When it returns, the topology contains the group.
	Adopt(ctx context.Context, pg *metapb.SysPG) error
	// Move gives position i of a group other drives, and marks it as dirty. previous may be zero. When Move returns, the
	// topology contains the change. It returns Conflict if the group has changed.
	Move(ctx context.Context, pg *topology.PG, i int, drive, previous storage.DriveID) error
	// Rewrite proposes the command RewriteData. It returns Conflict if the data was changed since it was read.
	Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error
	// Relinked ends the search that began with a restore.
	Relinked(ctx context.Context, sinceMS int64) error
	// DrivesComplete reports whether the topology contains all existing drives. After a restore, the drives that joined
	// after the backup must first be recorded again. While it returns false, the search ends when the drives have not
	// changed for RelinkConfig.Settle.
	DrivesComplete(ctx context.Context) bool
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

// RelinkConfig configures a Relink. All fields except Logger, File and the numbers are required.
type RelinkConfig struct {
	Meta    RelinkMeta
	Keys    RelinkKeys
	Bodies  *compress.Plane
	Crypt   *crypt.Crypt
	Cluster Cluster
	Logger  *slog.Logger
	File    walker.File   // keeps the position across restarts
	PageMax int           // list entries per drive kept in memory; default 4096
	HeldMax int           // chunks kept in memory because their write has others; further chunks are left to other passes; default 100,000
	Retry   time.Duration // time before the next pass; default 20 s
	Settle  time.Duration // see RelinkMeta.DrivesComplete; default 3 min
}

// Relink is the worker that completes a restore from a backup. The rows in the backup refer to the chunks at the time
// of the backup. Data that was rewritten since, because the store grew, encrypted it or moved it to another storage
// class, is in other chunks of the same write. Relink reads the lists of the drives, determines the owners of the
// chunks, and updates the rows to refer to the existing chunks.
//
// Shards that have moved to other drives within their placement group keep their chunk: see gather.
//
// Relink changes a row only if its data cannot be read or repaired, or is off-site, and the replacement is complete and
// certainly belongs to the row (see assembly). While the store keeps chunks without references, Relink searches again whenever
// the drives change and after each start. The end of a search proves nothing about the objects: FindIncomplete checks
// them.
//
// Most writes have one chunk, and are linked when it is found. The chunks of larger writes are collected until the end
// of a pass. If there are too many, the pass keeps those with the lowest write IDs, and the next pass continues with
// the others. So a round of passes covers everything, even with little memory.
type Relink struct {
	requested bool // made by Search, which runs on any node

	cfg    RelinkConfig
	walker *walker.Walker[relinkPosition]
	run    *relinkRun
	next   time.Time
	round  relinkRound
	since  time.Time // the drives have not changed since then
	warner warner
	wait   retry.Backoff // before the next round, if this one fails
	clean  *relinkRound  // the latest round, if it has neither changed anything nor failed
	mu     struct {
		sync.Mutex // during a pass, it also guards round, warner and the pending chunks of run
		stats      RelinkStats
	}
}

// relinkScope is what the result of a search depends on.
type relinkScope struct {
	keepMS, sinceMS int64
	drives          []storage.DriveID // active drives
	recorded        int               // drives that are not removed
}

func scopeOf(t *topology.Topology) relinkScope {
	return relinkScope{t.KeepMS, t.Relink, upDrives(t), len(t.SortedDrives())}
}

// covers reports whether a search that began with s has seen all that one would see that begins now.
func (s relinkScope) covers(t *topology.Topology) bool {
	now := scopeOf(t)
	return s.keepMS == now.keepMS && (s.sinceMS == now.sinceMS || now.sinceMS == 0) && s.recorded == now.recorded && slices.Equal(s.drives, now.drives)
}

// relinkRound contains the results of the passes in a round.
type relinkRound struct {
	scope   relinkScope
	from    storage.WriteID // writes before this ID are done
	failed  error           // why a chunk could not be handled now
	unsure  []storage.Owner // writes whose data on the drives is incomplete or uncertain; at most unsureTold
	more    int64           // number of further such writes
	again   bool            // before an interruption, the round has changed something or failed
	changes int64           // value of RelinkStats.Linked plus Moved at the start of the round
}

// RelinkStats contains statistics since the start of the process.
type RelinkStats struct {
	Checked int64 // checked chunks
	Linked  int64 // linked versions and parts
	Moved   int64 // positions and shards that were found on other drives
	Busy    bool  // a search is running
	Unsure  int64 // versions and parts in the latest pass whose data on the drives is incomplete or uncertain
	Waits   bool  // waiting for drives that are down
}

// relinkRun is a pass over all data on the drives.
type relinkRun struct {
	since       int64
	drives      []storage.DriveID // drives that were queried
	holders     map[storage.PGID][]storage.DriveID
	key         string // identifies the pass in the saved state
	parts       []walker.Part[relinkPosition]
	resumed     map[string]int64 // counters of the pass from before an interruption
	salvageKeys func(crypt.RecoveryKeyName) [][32]byte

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
	cfg.PageMax, cfg.Retry = defInt(cfg.PageMax, 4096), defDur(cfg.Retry, 20*time.Second)
	cfg.Settle, cfg.HeldMax = defDur(cfg.Settle, 3*time.Minute), defInt(cfg.HeldMax, 100_000)
	cfg.Logger = defLog(cfg.Logger)
	r := &Relink{cfg: cfg, warner: warner{log: cfg.Logger}}
	r.walker = r.newWalker()
	return r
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

// Step continues the search, up to the end of a pass.
func (r *Relink) Step(ctx context.Context) (done int64, more bool, err error) {
	t := r.cfg.Cluster.Topology()
	idle := (t.Relink == 0 && t.KeepMS == 0) || !r.runsHere()
	searched := !idle && r.searched(t)
	waits := !idle && len(upDrives(t)) != len(t.SortedDrives())
	r.count(func(s *RelinkStats) { s.Busy, s.Waits = !idle && !searched, waits })
	switch {
	case idle:
		r.run = nil
		if t.Relink == 0 && t.KeepMS == 0 {
			r.walker.Abandon()
		}
		return 0, false, nil
	case time.Now().Before(r.next) && r.round.scope.covers(t):
		return 0, false, nil
	case searched && (t.Relink == 0 || waits):
		return 0, false, nil
	case searched:
		return 0, false, r.finish(ctx)
	}
	_, err = r.advance(ctx)
	return 0, err == nil, err
}

// runsHere reports whether this node may search now.
func (r *Relink) runsHere() bool { return r.requested || r.cfg.Cluster.Coordinates() }

// searched reports whether another round would find nothing new.
func (r *Relink) searched(t *topology.Topology) bool {
	return r.run == nil && r.clean != nil && r.clean.scope.covers(t)
}

// searchTries is the number of failed rounds after which Search gives up. Some fail because the worker was faster.
const searchTries = 5

// Search searches all active drives once more, independently of the worker, and returns its own statistics.
func (r *Relink) Search(ctx context.Context) (RelinkStats, error) {
	cfg := r.cfg
	cfg.File = nil
	own := NewRelink(cfg)
	own.requested = true
	for tries := 0; !own.searched(r.cfg.Cluster.Topology()); {
		failed, err := own.advance(ctx)
		if err = cmp.Or(ctx.Err(), err, failed); err == nil {
			continue
		}
		if tries++; tries == searchTries {
			return own.Stats(), err
		}
		if !retry.Sleep(ctx, time.Second) {
			return own.Stats(), ctx.Err()
		}
	}
	return own.Stats(), nil
}

// begin queries all active drives for the placement groups of which they have data.
func (r *Relink) begin(ctx context.Context, t *topology.Topology) (*relinkRun, error) {
	run := &relinkRun{since: t.Relink, drives: upDrives(t), holders: map[storage.PGID][]storage.DriveID{}, pending: map[storage.Owner][]*metapb.ChunkRef{}}
	groupBytes := map[storage.PGID]int64{}
	for _, id := range run.drives {
		store := r.cfg.Cluster.Store(id)
		if store == nil {
			return nil, errs.New(errs.Unavailable, "relink", id.Short(), "the drive cannot list its shards now")
		}
		sizes, err := store.Sizes(ctx)
		if err != nil {
			return nil, err
		}
		for pg, n := range sizes {
			groupBytes[pg] += n
			run.holders[pg] = append(run.holders[pg], id)
		}
	}
	if !r.round.scope.covers(t) {
		r.newRound(scopeOf(t))
		r.since, r.wait, r.clean = time.Now(), retry.Backoff{Min: r.cfg.Retry, Max: 30 * r.cfg.Retry}, nil
	}
	run.writes[0] = r.round.from
	var err error
	if run.salvageKeys, err = r.cfg.Keys.SalvageKeys(); err != nil {
		return nil, err
	}
	run.divide(r.round.scope, groupBytes)
	run.resumed = r.walker.Status().Counts
	return run, nil
}

// upDrives returns the active drives, in order.
func upDrives(t *topology.Topology) (ids []storage.DriveID) {
	for _, d := range t.SortedDrives() {
		if d.State == topology.DriveActive {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

func (r *Relink) newRound(scope relinkScope) {
	s := r.Stats()
	r.round = relinkRound{scope: scope, changes: s.Linked + s.Moved}
}

// end completes a pass. If that completes a round, it returns the reason why the round has failed, if any.
func (r *Relink) end() error {
	r.round.from = r.run.writes[1]
	r.round.again = r.round.again || r.run.resumed[r.run.key+countUnclean] > 0
	r.run, r.next = nil, time.Time{}
	over := r.round
	r.count(func(s *RelinkStats) { s.Unsure = int64(len(over.unsure)) + over.more })
	if !over.from.IsZero() {
		return nil
	}
	switch r.newRound(over.scope); {
	case over.failed != nil:
		r.next = time.Now().Add(r.wait.Next())
	case over.changes == r.round.changes && !over.again: // otherwise, the changes may have made more data readable
		r.clean = &over
	}
	return over.failed
}

// finish records the end of the first search, unless more drives are likely to appear.
func (r *Relink) finish(ctx context.Context) error {
	unsure := int64(len(r.clean.unsure)) + r.clean.more
	if time.Since(r.since) < r.cfg.Settle && (unsure > 0 || !r.cfg.Meta.DrivesComplete(ctx)) {
		return nil
	}
	r.next = time.Now().Add(r.cfg.Retry)
	if err := r.cfg.Meta.Relinked(ctx, r.clean.scope.sinceMS); err != nil {
		return err
	}
	for _, owner := range r.clean.unsure { // the log does not list an entire store: the total number follows below
		r.cfg.Logger.Warn("restored object lacks data, no certain match found on the drives", "bucket", owner.Bucket, "key", string(owner.Key), "write", owner.Write)
	}
	r.cfg.Logger.Info("finished linking restored objects to data on the drives", "linked", r.Stats().Linked, "unsure", unsure)
	return nil
}

// settle assembles one write after all its chunks were seen.
func (r *Relink) settle(ctx context.Context, owner storage.Owner, found []*metapb.ChunkRef) error {
	w, err := r.cfg.Meta.Written(ctx, owner)
	if err != nil || w.Row == nil {
		return err
	}
	lost, doubtful, err := r.lost(ctx, owner, w.Data)
	if err != nil || len(lost)+len(doubtful) == 0 {
		return err
	}
	t := r.cfg.Cluster.Topology()
	found = slices.DeleteFunc(found, func(ref *metapb.ChunkRef) bool { _, known := t.PGs[storage.PGID(ref.Pg)]; return !known })
	// The result must not depend on which group was faster.
	slices.SortFunc(found, func(a, b *metapb.ChunkRef) int { return cmp.Or(cmp.Compare(a.Pg, b.Pg), bytes.Compare(a.Id, b.Id)) })
	linked, err := r.replace(ctx, owner, &w, lost, doubtful, found)
	if err == nil && !linked && w.Data.Repository() == 0 { // off-site data needs no chunks
		r.mu.Lock()
		defer r.mu.Unlock()
		r.round.lacks(owner)
	}
	return err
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

// failed records that a write must be checked again, unless it was removed or is corrupt. It returns only errors of
// ctx.
func (r *Relink) failed(ctx context.Context, err error, args ...any) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if k := errs.KindOf(err); err != nil && k != errs.Gone && k != errs.NotFound && k != errs.Corrupt {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.round.failed = err
		r.warner.warn(ctx, "failed to link data of restored object, will retry", err, args...)
	}
	return nil
}

// look makes a chunk readable if a row names or needs it. It links a needed chunk to the row of its write if the write
// has no other chunk. Otherwise, it keeps the chunk until the end of the pass.
func (r *Relink) look(ctx context.Context, pg storage.PGID, all []chunk, c *chunk) error {
	group, known := r.cfg.Cluster.Topology().PGs[pg]
	if first := storage.NewChunkID(r.run.since, 0); known && bytes.Compare(c.id[:], first[:]) < 0 && c.shardsInPlace(&group).enough(c.stripes(), int(group.Scheme.K)) {
		return nil // it is older than the backup, and has not moved
	}
	// Each group prefers another drive, so that all of them work.
	holders := r.run.holders[pg]
	h, err := c.header(ctx, pg, func(id storage.DriveID) bool { return id != holders[uint32(pg)%uint32(len(holders))] })
	if err != nil {
		h, err = c.header(ctx, pg, nil)
	}
	if err != nil {
		return err
	}
	w, err := r.cfg.Meta.Written(ctx, h.Owner)
	if err != nil || w.Row == nil {
		return err
	}
	if i := slices.IndexFunc(w.Data.GetChunks(), func(ref *metapb.ChunkRef) bool { return bytes.Equal(ref.Id, c.id[:]) }); i >= 0 {
		return r.locate(ctx, all, c, &h, w.Class, w.Data.Chunks[i])
	}
	ref := refOf(&h, h.Epoch)
	if h.Layout.Length <= 0 || !c.enough(stripesOf(ref), int(ref.K)) {
		return nil
	}
	var lost, doubtful []*metapb.ChunkRef
	r.mu.Lock()
	_, held := r.run.pending[h.Owner]
	r.mu.Unlock()
	if !held || w.Size <= storage.ChunkBytesMax {
		if lost, doubtful, err = r.lost(ctx, h.Owner, w.Data); err != nil || len(lost)+len(doubtful) == 0 {
			return err
		}
	}
	if err := r.locate(ctx, all, c, &h, w.Class, ref); err != nil {
		return err
	}
	if group, known = r.cfg.Cluster.Topology().PGs[pg]; known { // otherwise, its drives are not recorded again yet, or are lost
		if !c.shardsInPlace(&group).enough(stripesOf(ref), int(ref.K)) {
			return nil
		}
		ref.Missing = missingOf(&group, c, stripesOf(ref))
		if w.Size <= storage.ChunkBytesMax {
			if linked, err := r.replace(ctx, h.Owner, &w, lost, doubtful, []*metapb.ChunkRef{ref}); linked || err != nil {
				return err
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.run.hold(h.Owner, ref, r.cfg.HeldMax)
	return nil
}

// locate changes the table so that readers find a chunk, as far as that is possible.
func (r *Relink) locate(ctx context.Context, all []chunk, c *chunk, h *storage.ShardHeader, class storage.StorageClass, ref *metapb.ChunkRef) error {
	t := r.cfg.Cluster.Topology()
	if _, known := t.PGs[h.ID.PG]; !known {
		row := r.forgotten(t, h.ID.PG, all, h)
		if row == nil || !c.enough(stripesOf(ref), int(ref.K)) {
			return nil
		}
		// The drives do not record the class of a group. This one is wrong if the object has changed its class since the
		// backup, so rewrites do not rely on it (placement.RewriteClass).
		row.StorageClass = string(class)
		if err := r.cfg.Meta.Adopt(ctx, row); err != nil {
			return err
		}
	}
	return r.gather(ctx, c, ref)
}

// lost returns the chunks in data that certainly have too few remaining shards. The doubtful ones cannot be repaired,
// or cannot be read without drives that are down. After an error, nothing is known.
//
// Off-site data is doubtful too: if it has come home since the backup, the operator may have deleted its bucket. Asking the provider
// would prove nothing for the next day. If the data moves out again, its chunks become garbage, so they are linked only once.
func (r *Relink) lost(ctx context.Context, owner storage.Owner, data *metapb.Data) (lost, doubtful []*metapb.ChunkRef, err error) {
	if data.Repository() != 0 {
		return nil, data.Offsite, nil
	}
	x := examiner{topology: r.cfg.Cluster.Topology(), cluster: r.cfg.Cluster, refers: r.cfg.Meta}
	for _, ref := range data.GetChunks() {
		why, err := x.whyIncomplete(ctx, owner, ref)
		if err != nil {
			return nil, nil, err
		}
		if why == "" {
			continue
		}
		if d, _ := x.examine(ctx, owner, ref, 1<<(ref.K+ref.M)-1); d.Lost {
			lost = append(lost, ref)
		} else {
			doubtful = append(doubtful, ref)
		}
	}
	return lost, doubtful, nil
}

// replace links found chunks instead of the lost ones and, if possible, the doubtful ones.
//
// A doubtful chunk may still be the best copy. So its replacement is read completely first, and must be from before the
// restore: a running worker may be about to discard a later one.
func (r *Relink) replace(ctx context.Context, owner storage.Owner, w *WrittenRow, lost, doubtful, found []*metapb.ChunkRef) (bool, error) {
	x := examiner{topology: r.cfg.Cluster.Topology(), cluster: r.cfg.Cluster, deep: true}
	restoredMS := x.topology.KeepMS - storage.OrphanAge.Milliseconds()
	var free, proven []*metapb.ChunkRef
	for _, ref := range found {
		id := storage.ChunkID(ref.Id)
		// The collector removes the chunks of a garbage row, even if another row names them.
		if garbage, _, err := r.cfg.Meta.Refers(ctx, owner, id); err != nil {
			return false, err
		} else if garbage {
			continue
		}
		if free = append(free, ref); len(doubtful) == 0 || id.BirthMS() > restoredMS {
			continue
		}
		if why, err := x.whyIncomplete(ctx, owner, ref); err != nil {
			return false, err
		} else if why == "" {
			proven = append(proven, ref)
		}
	}
	if len(proven) > 0 {
		if linked, err := r.link(ctx, owner, w, slices.Concat(lost, doubtful), proven); linked || err != nil {
			return linked, err
		}
	}
	if len(lost) == 0 || len(free) == 0 {
		return false, nil
	}
	return r.link(ctx, owner, w, lost, free)
}

// missingOf returns a bit mask of the shards that the drives of a group do not list for all stripes.
func missingOf(pg *topology.PG, c *chunk, stripes int) (missing uint64) {
	for _, have := range c.shardsInPlace(pg).found(stripes, nil) {
		missing |= (1<<len(pg.Drives) - 1) &^ have
	}
	return missing
}

// forgotten reconstructs the row of a placement group from the lists of its drives. It returns nil if that is not
// possible. A position without any data on a drive gets another drive, which is then filled.
func (r *Relink) forgotten(t *topology.Topology, pg storage.PGID, all []chunk, h *storage.ShardHeader) *metapb.SysPG {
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
	row.Epoch = topology.EraOf(t.Version).Count(uint64(h.Epoch))
	for i := range drives {
		if drives[i].IsZero() || slices.Contains(drives[:i], drives[i]) { // a drive may have had several positions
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
	data, err := assemble(ctx, &r.cfg, r.run.salvageKeys, owner, w, left, found)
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
