package repair

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// RowID identifies a repair row. The rows of a range are ordered by bucket, key and sequence. The zero ID comes before
// all others.
type RowID struct {
	Bucket storage.BucketID
	Key    storage.Key
	Seq    storage.Seq
}

// Row is a repair row.
type Row struct {
	ID  RowID
	Row *metapb.RepairRow // read-only
}

func (r *Row) String() string {
	if r.Row.GetUploadSeq() != 0 {
		return fmt.Sprintf("bucket %d key %q part %d", r.ID.Bucket, string(r.ID.Key), r.Row.GetPart())
	}
	return fmt.Sprintf("bucket %d key %q version seq %d", r.ID.Bucket, string(r.ID.Key), r.Row.GetVersionSeq())
}

// Meta is the metadata plane as used by Rows. Reads are linearizable. All calls may be repeated.
type Meta interface {
	// Ranges returns the ranges for which this node is responsible: those whose leader is on this node.
	Ranges() []topology.GroupID
	// Repairs returns at most rowsMax repair rows after the given ID, in order.
	Repairs(ctx context.Context, g topology.GroupID, after RowID, rowsMax int) ([]Row, error)
	// Data returns the data of the version or part to which the repair row refers. It returns nil if the version or part
	// no longer exists, or if it belongs to another write than the row. The caller owns the result.
	Data(ctx context.Context, row Row) (*metapb.Data, error)
	// Rewrite proposes the command RewriteData. It returns Conflict if the row was changed or deleted since it was read.
	Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error
	// DropRepair drops up to 1000 completed rows. It ignores rows that do not exist.
	DropRepair(ctx context.Context, ids []RowID) error
}

// RowsConfig is the configuration of Rows. Meta, Plane and Cluster are required. Zero values are replaced by the
// defaults given here.
type RowsConfig struct {
	Meta       Meta
	Plane      Plane
	Cluster    Cluster
	Logger     *slog.Logger  // nil disables logging
	Parallel   int           // objects repaired at the same time; default 8
	QueueMax   int           // rows taken from one scan of all rows; default 4096
	StuckMax   int           // maximum number of remembered failed rows, each with its own backoff; default 4096
	BackoffMin time.Duration // first backoff of a row that failed; default 5 s
	BackoffMax time.Duration // longest backoff; default 10 min

	// ResyncLead is how long shards of dirty slots are left to Resync after a drive has returned. It rebuilds them on
	// their own node, and both workers would otherwise begin with the same chunks. 0 means that Rows does not wait.
	ResyncLead time.Duration
}

func (c *RowsConfig) setDefaults() {
	c.Parallel = defInt(c.Parallel, 8)
	c.QueueMax = defInt(c.QueueMax, 4096)
	c.StuckMax = defInt(c.StuckMax, 4096)
	c.BackoffMin = defDur(c.BackoffMin, 5*time.Second)
	c.BackoffMax = defDur(c.BackoffMax, 10*time.Minute)
	c.Logger = defLog(c.Logger)
}

func defInt(v, d int) int {
	if v <= 0 {
		return d
	}
	return v
}

func defDur(v, d time.Duration) time.Duration {
	if v <= 0 {
		return d
	}
	return v
}

func defLog(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}

// Rows is the worker that repairs the objects in repair rows, least redundant first.
//
// For each row, it reads the version or part, rebuilds the missing shards of its chunks, and rewrites the references
// without their missing bits, on condition that the write ID and the generation have not changed. Then it drops the
// row. After a crash between two of these steps, the earlier ones are repeated: the rebuild then finds intact shards.
//
// A scan of all rows finds the most urgent ones. If they do not fit into the queue, Rows continues from the last one
// that did, so its work is linear in the number of rows.
//
// If a zone fails, there may be millions of rows that cannot be repaired now. Rows remembers StuckMax of the rows that
// failed. If more fail, it processes all rows in order of urgency, so that no row delays another. It tries the rows
// that it does not remember only once per round, and the backoff between rounds grows. A new row is tried immediately.
type Rows struct {
	cfg      RowsConfig
	queue    []queuedRow // remaining rows of the latest scan, in order of urgency
	window   window
	round    round
	nextLook time.Time
	fullScan time.Time // until then, the queue is refilled without a scan of all rows
	version  uint64    // version of the topology at the latest scan
	places   uint64    // checksum of the part of that topology that determines where shards can be stored
	placesAt time.Time // when that part changed
	left     atomic.Int64
	stuck    *stuck[RowID]
	waits    map[RowID]slots // for the rows in stuck: the slots for which they wait
	warner   warner
	missed   missedTracker
	seed     maphash.Seed
}

// queuedRow is a row with its place in the order of byUrgency.
type queuedRow struct {
	Row
	group topology.GroupID
}

func (r *queuedRow) lost() uint32 { return r.Row.Row.GetLost() }

// window contains the results for the rows of the latest scan.
type window struct {
	began    time.Time
	looked   time.Duration // duration of the scan
	cut      bool          // there were more rows than fit into the queue
	finished int
}

// round is one pass over the rows that are not remembered as failed.
type round struct {
	spilled bool      // more rows failed than can be remembered
	last    queuedRow // rows up to this urgency were tried in this round
	seenMS  int64     // rows later than this were added after the latest scan
	over    bool      // all rows were tried
	next    time.Time // earliest start of the next round, if over and spilled are set
	inRow   int       // consecutive rounds that spilled
}

// begin starts a new round if it is due. As long as all failed rows are remembered, every scan is a round.
func (o *round) begin(now time.Time) {
	switch {
	case !o.spilled && o.over:
		*o = round{}
	case !o.spilled, o.over && !now.Before(o.next):
		*o = round{inRow: o.inRow}
	}
}

// ready reports whether a row that is not remembered as failed may be tried.
func (o *round) ready(r *queuedRow) bool {
	return !o.spilled || r.Row.Row.GetAtMs() > o.seenMS || !o.over && byUrgency(*r, o.last) > 0
}

// advance records that the rows of a scan are being tried. cut means that there are more rows.
func (o *round) advance(queue []queuedRow, newestMS int64, cut bool) {
	if n := len(queue); n > 0 && (!o.spilled || byUrgency(queue[n-1], o.last) > 0) {
		o.last = queue[n-1]
	}
	o.seenMS = max(o.seenMS, newestMS)
	o.over = o.over || !cut
}

// slots are positions in a placement group whose drives must be active. The zero value means none.
type slots struct {
	pg   storage.PGID
	bits uint64
}

// blocked reports whether any of the drives is known to be inactive.
func (s slots) blocked(t *topology.Topology) bool {
	pg, ok := t.PGs[s.pg]
	return ok && slices.ContainsFunc(indexesOf(s.bits), func(i int) bool {
		return i < len(pg.Drives) && !active(t, pg.Drives[i])
	})
}

// NewRows returns a Rows.
func NewRows(cfg RowsConfig) *Rows {
	cfg.setDefaults()
	return &Rows{
		cfg: cfg, stuck: newStuck[RowID](cfg.StuckMax, cfg.BackoffMin, cfg.BackoffMax),
		waits: make(map[RowID]slots), warner: warner{log: cfg.Logger}, seed: maphash.MakeSeed(),
	}
}

// Name returns the name of the worker.
func (w *Rows) Name() string { return "repair" }

// Left returns the number of repair rows at the latest scan, minus those completed since.
func (w *Rows) Left() (int64, bool) { return max(0, w.left.Load()), true }

// Problems returns up to StuckMax objects that could not be repaired yet, oldest problem first.
func (w *Rows) Problems() []Problem { return w.stuck.list() }

// lookShare limits the time that the worker spends on scans and on failed attempts: to one part in lookShare.
const lookShare = 20

// Step repairs a few objects.
func (w *Rows) Step(ctx context.Context) (done int64, more bool, err error) {
	if len(w.queue) == 0 {
		if err := w.look(ctx); err != nil {
			return 0, false, err
		}
		if len(w.queue) == 0 {
			return 0, false, nil
		}
	}
	batch := w.queue[:min(w.cfg.Parallel, len(w.queue))]
	w.queue = w.queue[len(batch):]
	results := make([]result, len(batch))
	var wg sync.WaitGroup
	for i := range batch {
		wg.Go(func() { results[i] = w.repair(ctx, batch[i].Row) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return 0, false, ctx.Err()
	}
	var finished []RowID
	for i, r := range results {
		if r.err == nil {
			finished = append(finished, batch[i].ID)
			continue
		}
		if r.err == errLeftToResync {
			w.stuck.clear(batch[i].ID)
			delete(w.waits, batch[i].ID)
			continue
		}
		w.failed(ctx, &batch[i].Row, r)
	}
	if len(finished) > 0 {
		if err := w.cfg.Meta.DropRepair(ctx, finished); err != nil {
			return 0, false, err // the next scan finds the rows again, with nothing left to rebuild
		}
	}
	for _, id := range finished {
		w.stuck.clear(id)
		delete(w.waits, id)
	}
	w.left.Add(-int64(len(finished)))
	w.window.finished += len(finished)
	return int64(len(finished)), len(w.queue) > 0 || w.endWindow(), nil
}

// failed records a row that could not be repaired.
func (w *Rows) failed(ctx context.Context, row *Row, r result) {
	tries := 1
	if w.stuck.hasRoom(row.ID) {
		tries = w.stuck.failed(row.ID, Item{What: row.String(), Bucket: row.ID.Bucket, Key: row.ID.Key}, r.err)
		w.waits[row.ID] = r.wait
	} else {
		w.round.spilled = true
	}
	log := w.warner.warn
	if r.wait != (slots{}) {
		log = w.warner.warnIfLasting
	}
	log(ctx, "failed to repair object, will retry", r.err, "object", row.String(), "tries", tries)
}

// endWindow schedules the next scan when the queue is empty. It returns true if the next scan should begin immediately.
func (w *Rows) endWindow() (more bool) {
	if !w.window.cut {
		w.missed.allTried()
	}
	spent := w.window.looked
	if w.window.finished == 0 {
		spent = time.Since(w.window.began)
	} else if w.window.cut {
		return true
	}
	now := time.Now()
	w.nextLook = now.Add(min(lookShare*spent, w.cfg.BackoffMax))
	if o := &w.round; o.over && o.spilled && o.next.IsZero() {
		o.inRow++
		o.next = now.Add(retry.Delay(w.cfg.BackoffMin, w.cfg.BackoffMax, o.inRow))
	}
	return false
}

// look queues the most urgent rows that may be tried.
func (w *Rows) look(ctx context.Context) error {
	start := time.Now()
	t := w.cfg.Cluster.Topology()
	if w.newPlaces(t) {
		w.nextLook, w.fullScan = start, start
	}
	if start.Before(w.nextLook) {
		return nil
	}
	if w.window.cut && !w.round.over && start.Before(w.fullScan) {
		if err := w.refill(ctx, t); err != nil || len(w.queue) > 0 {
			return err
		}
	}
	w.round.begin(start)
	all, newest, cut := int64(0), int64(0), false
	var found []queuedRow
	seen := make(map[RowID]bool) // rows that are in stuck
	ranges := w.cfg.Meta.Ranges()
	for _, g := range ranges {
		err := w.eachRow(ctx, g, RowID{}, func(r queuedRow) bool {
			all++
			newest = max(newest, r.Row.Row.GetAtMs())
			if w.ready(t, &r, seen) {
				found = append(found, r)
			}
			if len(found) > 2*w.cfg.QueueMax {
				found, cut = mostUrgent(found, w.cfg.QueueMax), true
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	cut = cut || len(found) > w.cfg.QueueMax
	w.queue = mostUrgent(found, w.cfg.QueueMax)
	w.left.Store(all)
	w.missed.scanned(t, ranges, all)
	w.stuck.prune(func(id RowID) bool { return seen[id] }) // remove rows that were dropped elsewhere
	maps.DeleteFunc(w.waits, func(id RowID, _ slots) bool { return !seen[id] })
	w.window = window{began: start, looked: time.Since(start), cut: cut}
	w.fullScan = time.Now().Add(max(lookShare*w.window.looked, w.cfg.BackoffMin))
	w.round.advance(w.queue, newest, cut)
	if len(w.queue) == 0 { // another scan would not help soon, and is expensive if there are many rows
		w.endWindow()
	}
	return nil
}

// refill queues the rows that follow the last queued one and are as urgent.
func (w *Rows) refill(ctx context.Context, t *topology.Topology) error {
	start, last, seen := time.Now(), w.round.last, map[RowID]bool{}
	var found []queuedRow
	for _, g := range slices.Sorted(slices.Values(w.cfg.Meta.Ranges())) {
		if g < last.group || len(found) == w.cfg.QueueMax {
			continue
		}
		var after RowID
		if g == last.group {
			after = last.ID
		}
		err := w.eachRow(ctx, g, after, func(r queuedRow) bool {
			if r.lost() == last.lost() && w.ready(t, &r, seen) {
				found = append(found, r)
			}
			return len(found) < w.cfg.QueueMax
		})
		if err != nil {
			return err
		}
	}
	w.queue, w.window = found, window{began: start, looked: time.Since(start), cut: true}
	w.round.advance(found, 0, true)
	return nil
}

// eachRow calls fn for the rows of a range after an ID, until fn returns false.
func (w *Rows) eachRow(ctx context.Context, g topology.GroupID, after RowID, fn func(queuedRow) bool) error {
	pageRows := min(w.cfg.QueueMax, 1000)
	for {
		page, err := w.cfg.Meta.Repairs(ctx, g, after, pageRows)
		if err != nil {
			return err
		}
		for _, r := range page {
			if after = r.ID; !fn(queuedRow{r, g}) {
				return nil
			}
		}
		if len(page) < pageRows {
			return nil
		}
	}
}

// newPlaces records the topology and reports whether rows that could not be repaired before should be tried again,
// because a drive may be back or may have been replaced.
func (w *Rows) newPlaces(t *topology.Topology) bool {
	if t.Version == w.version {
		return false
	}
	// Add the hashes, so that the order of the maps does not matter.
	sum := uint64(1)
	for id, d := range t.Drives {
		sum += maphash.Comparable(w.seed, struct {
			id    storage.DriveID
			state topology.DriveState
		}{id, d.State})
	}
	for id, pg := range t.PGs { // a group gets a new epoch if one of its drives fails, returns or is replaced
		sum += maphash.Comparable(w.seed, struct {
			id    storage.PGID
			epoch storage.Epoch
		}{id, pg.Epoch})
	}
	changed := sum != w.places
	w.version, w.places = t.Version, sum
	if changed {
		w.placesAt = time.Now()
		w.stuck.retryAll()
		w.round = round{}
	}
	return changed
}

// ready reports whether a row may be tried now. It adds rows that are in stuck to seen.
func (w *Rows) ready(t *topology.Topology, r *queuedRow, seen map[RowID]bool) bool {
	if known, ok := w.stuck.ready(r.ID); known {
		seen[r.ID] = true
		return ok && !w.waits[r.ID].blocked(t)
	}
	return w.round.ready(r)
}

// byUrgency orders rows by the number of lost shards, highest first, and then as they are stored.
func byUrgency(a, b queuedRow) int {
	return cmp.Or(
		cmp.Compare(b.lost(), a.lost()), cmp.Compare(a.group, b.group),
		cmp.Compare(a.ID.Bucket, b.ID.Bucket), cmp.Compare(a.ID.Key, b.ID.Key), cmp.Compare(a.ID.Seq, b.ID.Seq),
	)
}

// mostUrgent returns the n most urgent rows. It sorts rows in place.
func mostUrgent(rows []queuedRow, n int) []queuedRow {
	slices.SortFunc(rows, byUrgency)
	return rows[:min(n, len(rows))]
}

// result is the result of an attempt. A row without an error may be dropped.
type result struct {
	err  error
	wait slots // if err is set: the slots whose drives must be active first
}

// errLeftToResync is no failure: the next scan finds the row again.
var errLeftToResync = errs.New(errs.Busy, "repair", "", "the drive is being filled")

// repair repairs the object of a row.
func (w *Rows) repair(ctx context.Context, row Row) result {
	// Repeat if another command changed or removed the version in the meantime.
	var why error
	for range 3 {
		again, r := w.tryRepair(ctx, row)
		if !again {
			return r
		}
		why = r.err
	}
	return result{err: errs.Wrap(errs.KindOf(why), "repair: it is named by its row again and again", row.String(), why)}
}

// tryRepair makes one attempt. again means that the version was changed during the attempt, as described by the error.
func (w *Rows) tryRepair(ctx context.Context, row Row) (again bool, r result) {
	data, err := w.cfg.Meta.Data(ctx, row)
	if err != nil || data == nil {
		return false, result{err: err}
	}
	owner := storage.Owner{Bucket: row.ID.Bucket, Key: row.ID.Key}
	if copy(owner.Write[:], row.Row.GetWriteId()) != len(owner.Write) {
		return false, result{err: errs.New(errs.Corrupt, "repair", row.String(), "the repair row names no write")}
	}
	cleared := false
	for _, ref := range data.Chunks {
		if ref.Missing == 0 {
			continue
		}
		x := w.rebuild(ctx, owner, ref)
		w.missed.tried(w.cfg.Cluster.Topology(), ref, x.err == nil)
		switch {
		case x.err == nil:
			ref.Missing, cleared = 0, true
		case errs.Is(x.err, errs.Gone):
			return true, x // deleted since it was read: the next read of the row shows that
		case ctx.Err() != nil:
			return false, result{err: ctx.Err()}
		case r.err == nil || x.err != errLeftToResync:
			r = x // continue with the other chunks
		}
	}
	if cleared {
		op := &metapb.RewriteDataOp{
			Bucket: uint64(row.ID.Bucket), Key: []byte(row.ID.Key), VersionSeq: row.Row.GetVersionSeq(),
			UploadSeq: row.Row.GetUploadSeq(), Part: row.Row.GetPart(), WriteId: row.Row.GetWriteId(),
			Generation: data.Generation, Data: data, Kept: chunkIDs(data),
		}
		if err := w.cfg.Meta.Rewrite(ctx, op); err != nil {
			return errs.Is(err, errs.Conflict), result{err: err}
		}
	}
	return false, r
}

func chunkIDs(data *metapb.Data) (ids [][]byte) {
	for _, ref := range data.Chunks {
		ids = append(ids, ref.Id)
	}
	return ids
}

func (w *Rows) rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) result {
	t := w.cfg.Cluster.Topology()
	pg, ok := t.PGs[storage.PGID(ref.Pg)]
	if !ok {
		return result{err: errs.Newf(errs.Unavailable, "repair", "", "placement group %d is not known", ref.Pg)}
	}
	indexes := indexesOf(ref.Missing)
	for _, i := range indexes {
		if i >= len(pg.Drives) {
			return result{err: errs.Newf(errs.Corrupt, "repair", "", "shard %d of a chunk in placement group %d of %d drives", i, ref.Pg, len(pg.Drives))}
		}
		if !active(t, pg.Drives[i]) {
			err := errs.Newf(errs.Unavailable, "repair", "", "drive %s is %v; repaired when it is back or replaced", pg.Drives[i].Short(), t.Drives[pg.Drives[i]].State)
			return result{err, slots{pg.ID, ref.Missing}}
		}
	}
	clean := func(i int) bool { return i >= len(pg.DirtySince) || pg.DirtySince[i] == 0 }
	if time.Since(w.placesAt) < w.cfg.ResyncLead && !slices.ContainsFunc(indexes, clean) {
		return result{err: errLeftToResync}
	}
	return result{err: w.cfg.Plane.RebuildMissing(ctx, owner, ref, indexes)}
}
