package drive

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"

	"github.com/cockroachdb/pebble/v2"
)

const (
	batchRequestsMax = 256 // per write: with three buffers each, small ones fit into one pwritev
	spaceCheckBytes  = 64 << 20
	spaceCheckEvery  = time.Second
	spaceCheckParts  = 64       // a query of the free space is good for one part in this many of the space above the reserve
	tombstonesMax    = 64 << 10 // entries per frame

	// Repairs and rewrites may use one part in this many of the reserve. Metadata loses functions only below half of it.
	backgroundReserveParts = 4

	lingerGap = 2 * time.Millisecond  // how long a batch on a hard disk waits for the next shard of a run
	lingerMax = 20 * time.Millisecond // and for all of them: about the time of another sync

	releasedMS = 0 // RemovedMS of a tombstone in the writer that means: the shards of the chunk are released, the chunk is not removed
)

var padding [sectorBytes]byte

// tombstone is a tombstone to write, with the row in the index for an earlier tombstone of the chunk.
type tombstone struct {
	extent.Tombstone
	was number
}

// number is the content of an index row that contains a number.
type number struct {
	asked bool // whether the other fields are known
	there bool
	n     uint64
}

// writer is the goroutine that writes to the extents and the index. Only it uses its fields, except ended. Open uses
// them before the writer runs.
type writer struct {
	d     *Drive
	ended chan struct{}

	cur  *extentState // the open extent, acquired; nil: the next write creates one
	next uint32       // number of the next extent
	tail tail

	// randomSalts is set if the hole log may name a number that will be used again. Only the salt tells the two apart.
	randomSalts bool

	unsynced unsynced

	lastWithShards uint32 // number of the last extent that got a shard

	recent recent

	known map[storage.PGID]storage.Epoch // persisted epochs
	told  map[storage.PGID]storage.Epoch // epochs set by SetEpochs since the start

	spaceLeft int64 // bytes that may be appended before the next query of the free space
	spaceAt   time.Time
	nextClear uint64 // number of the last row of the clear queue
	queued    bool   // the current batch contains rows of the clear queue

	// For the current batch.
	batch   []*request
	carry   []*request // postponed to the next batch
	shards  []*request // requests whose frames will be written
	others  []*request // requests that are answered together with shards
	tombs   []tombstone
	epochs  []extent.Epoch
	lists   [][]byte // headers and payloads of tombstone, release and epoch frames
	inBatch map[storage.ShardID]struct{}
	removed map[storage.ChunkRemoval]int // index in tombs
	bufs    [][]byte
	touched []*extentState
	rows    *pebble.Batch
	key     []byte
	row     []byte
}

func newWriter(d *Drive) *writer {
	return &writer{
		d: d, ended: make(chan struct{}), next: 1,
		known: map[storage.PGID]storage.Epoch{}, told: map[storage.PGID]storage.Epoch{},
		inBatch: map[storage.ShardID]struct{}{}, removed: map[storage.ChunkRemoval]int{},
		rows: d.index.db.NewBatch(), unsynced: unsynced{ids: map[storage.ShardID]struct{}{}},
	}
}

// run processes batches from the queue until stop is closed and the queue is empty.
func (w *writer) run() {
	defer close(w.ended)
	timer := time.NewTimer(unsyncedTimeMax)
	defer timer.Stop()
	for {
		var first *request
		if len(w.carry) == 0 {
			select {
			case first = <-w.d.queue:
			default:
				var syncDue <-chan time.Time
				if len(w.unsynced.shards) > 0 && w.d.Failed() == nil {
					timer.Reset(unsyncedTimeMax - time.Since(w.unsynced.since))
					syncDue = timer.C
				}
				select {
				case first = <-w.d.queue:
				case <-syncDue:
					_ = w.syncDeferred() // an error fails the drive
					continue
				case <-w.d.stop:
					return // the gate is closed, so there are no more senders
				}
			}
		}
		w.gather(first)
		w.commit()
	}
}

// gather collects the queued requests, up to the limits of a batch.
func (w *writer) gather(first *request) {
	w.batch = append(w.batch[:0], w.carry...)
	w.carry = w.carry[:0]
	if first != nil {
		w.batch = append(w.batch, first)
	}
	bytes := 0
	for _, r := range w.batch {
		bytes += r.bytes()
	}
	var lingered time.Duration
	for len(w.batch) < batchRequestsMax && bytes < w.d.cfg.BatchBytesMax {
		var r *request
		select {
		case r = <-w.d.queue:
		default:
			if !w.batch[len(w.batch)-1].inRun || lingered >= lingerMax {
				return
			}
			began := time.Now()
			select {
			case r = <-w.d.queue:
				lingered += time.Since(began)
			case <-time.After(lingerGap):
				return
			}
		}
		w.batch = append(w.batch, r)
		bytes += r.bytes()
	}
}

// bytes returns the approximate number of bytes that r adds to a batch.
func (r *request) bytes() int {
	return len(r.payload) + len(r.header) + extent.TombstoneBytes*(len(r.removals)+len(r.tombstones))
}

// commit writes one batch and answers its requests. Unless all of them are deferred appends, it first syncs the open
// extent and adds the new frames to the index.
func (w *writer) commit() {
	if err := w.d.Failed(); err != nil {
		w.answerAll(w.batch, err)
		return
	}
	w.shards, w.others, w.tombs, w.epochs, w.lists = w.shards[:0], w.others[:0], w.tombs[:0], w.epochs[:0], w.lists[:0]
	clear(w.inBatch)
	clear(w.removed)
	for _, r := range w.batch {
		w.stage(r)
	}
	if len(w.shards)+len(w.others) == 0 && !w.unsynced.overLimit() {
		return
	}
	if len(w.shards)+len(w.tombs)+len(w.epochs)+len(w.unsynced.shards) > 0 {
		defer w.d.acquireHead()()
	}
	if len(w.shards)+len(w.tombs)+len(w.epochs) == 0 {
		w.answerAll(w.others, w.syncDeferred())
		return
	}
	shardsEnd, end, err := w.write()
	if err != nil && w.d.Failed() == nil {
		w.refuse(err)
		return
	}
	waiting := w.shards[:0]
	for _, r := range w.shards {
		if r.deferred {
			w.d.finish(r, err)
		} else {
			waiting = append(waiting, r)
		}
	}
	if err == nil && (len(waiting)+len(w.others) > 0 || end > shardsEnd || w.unsynced.overLimit()) {
		err = w.syncAndIndex(shardsEnd, end)
	}
	w.answerAll(waiting, err)
	w.answerAll(w.others, err)
}

func (w *writer) answerAll(rs []*request, err error) {
	for i, r := range rs {
		rs[i] = nil
		w.d.finish(r, err)
	}
}

// stage adds r to the batch, or answers it.
func (w *writer) stage(r *request) {
	switch r.kind {
	case kindAppend, kindMove:
		w.stageShard(r)
	case kindRemove:
		w.stageRemove(r)
	case kindRelease:
		w.stageRelease(r)
	case kindKeep:
		for _, t := range r.tombstones {
			w.addTombstone(t, number{})
		}
		w.others = append(w.others, r)
	case kindEpochs:
		w.stageEpochs(r)
	case kindSync:
		w.stageSync(r)
	case kindJob:
		w.d.finish(r, r.job())
	}
}

func (w *writer) stageShard(r *request) {
	if _, ok := w.inBatch[r.id]; ok || w.waitsForSpaceQuery(r) {
		w.carry = append(w.carry, r)
		return
	}
	if err := w.admit(r); err != nil {
		w.d.finish(r, err)
		return
	}
	w.inBatch[r.id] = struct{}{}
	w.shards = append(w.shards, r)
}

// waitsForSpaceQuery reports whether r must wait for the next batch: it needs a new query of the free space, which
// would not count the shards of this batch.
func (w *writer) waitsForSpaceQuery(r *request) bool {
	return r.kind == kindAppend && w.d.cfg.ReserveBytes > 0 && len(w.shards) > 0 && w.spaceLeft < int64(r.bytes())
}

// admit checks whether a shard may be written.
func (w *writer) admit(r *request) error {
	const op = "drive.append"
	if _, repeated := w.unsynced.ids[r.id]; repeated { // only a frame in the index can be compared
		if err := w.syncDeferred(); err != nil {
			return err
		}
	}
	if r.kind == kindAppend {
		if told, ok := w.told[r.id.PG]; !ok || r.epoch != told {
			return w.staleEpoch(r, told)
		}
		if known, err := w.ask(&r.id); err != nil {
			return w.d.readFailed(op, err)
		} else if known == isRemoved {
			return errs.New(errs.Gone, op, r.id.String(), "the chunk was removed")
		} else if known == isNew {
			r.replace = location{}
			return w.roomFor(r)
		}
	}
	w.key = appendShardKey(w.key[:0], &r.id)
	was, ok, err := w.d.index.location(w.key)
	if err != nil {
		return w.d.readFailed(op, err)
	}
	if ok && was != r.replace {
		r.found = was
		return errExists
	}
	if !ok {
		if r.kind == kindMove {
			return errExists // removed in the meantime
		}
		r.replace = location{}
	}
	if r.kind == kindMove {
		return nil
	}
	return w.roomFor(r)
}

// ask reports whether a shard is new to the drive or its chunk was removed, if this can be determined without the
// shard's row.
func (w *writer) ask(id *storage.ShardID) (verdict, error) {
	if known := w.recent.ask(id); known != askIndex {
		return known, nil
	}
	w.key = appendChunkKey(w.key[:0], rowTombstone, id.PG, &id.Chunk)
	if _, removed, err := w.d.index.number(w.key); removed || err != nil {
		return isRemoved, err
	}
	return askIndex, nil
}

func (w *writer) roomFor(r *request) error {
	if n := int64(r.bytes()); w.room(n, r.background) && w.d.ballast.admits(n) {
		return nil
	}
	return errs.New(errs.DriveFull, "drive.append", w.d.dir, "free space is below the reserve")
}

func (w *writer) staleEpoch(r *request, told storage.Epoch) error {
	if told == 0 {
		return errs.Newf(errs.StaleEpoch, "drive.append", r.id.String(), "epoch %d; the drive has received none since it started", r.epoch)
	}
	return errs.Newf(errs.StaleEpoch, "drive.append", r.id.String(), "epoch %d; the drive knows %d", r.epoch, told)
}

// room reports whether n bytes can be appended without using the reserve. Other drives and programs may write to the
// same file system, so the drive spends only a small part of the free space before it queries it again: at most 64 MiB,
// for at most a second, and a single shard close to the reserve. Background work may use a part of the reserve, one
// shard per query.
func (w *writer) room(n int64, background bool) bool {
	if w.d.cfg.ReserveBytes <= 0 {
		return true
	}
	if now := time.Now(); w.spaceLeft < n || now.Sub(w.spaceAt) > spaceCheckEvery {
		usage, err := w.d.ballast.adjust(w.d.fs.GetDiskUsage(w.d.dir))
		if err != nil {
			w.d.log.Warn("failed to query free space", "err", err)
			return true // the write itself will detect a lack of space
		}
		w.spaceAt = now
		// Gateways leave the spare space, but know it a second late. At the reserve itself, the next row of a voter on this
		// drive would stop uploads to all drives.
		margin := placement.Space{Total: int64(usage.TotalBytes)}.Spare() / 2
		above := int64(usage.AvailBytes) - w.d.cfg.ReserveBytes - margin
		w.spaceLeft = min(above, max(n, min(above/spaceCheckParts, spaceCheckBytes)))
		if background && above < n && n <= above+margin+w.d.cfg.ReserveBytes/backgroundReserveParts {
			w.spaceLeft = 0
			return true
		}
	}
	full := w.spaceLeft < n
	if was := w.d.counters.full.Swap(full); full && !was {
		w.d.keeper.poke() // more extents are worth a compaction now
	}
	if !full {
		w.spaceLeft -= n
	}
	return !full
}

// stageRemove adds the removals to the batch, except those that were recorded recently.
func (w *writer) stageRemove(r *request) {
	now := w.d.cfg.Now().UnixMilli()
	refresh := w.d.cfg.TombstoneTTL.Milliseconds() / 48
	for _, c := range r.removals {
		w.key = appendChunkKey(w.key[:0], rowTombstone, c.PG, &c.Chunk)
		at, ok, err := w.d.index.number(w.key)
		if err != nil {
			w.d.finish(r, w.d.readFailed("drive.remove", err))
			return
		}
		if !ok || now-int64(at) > refresh {
			w.addTombstone(extent.Tombstone{ChunkRemoval: c, RemovedMS: now}, number{asked: true, there: ok, n: at})
		}
	}
	w.others = append(w.others, r)
}

// stageRelease rejects a release if the drive may have data from a later epoch than the caller knows. An epoch that is
// raised in the same batch does not count as later, because nothing is appended with it before the batch is done.
func (w *writer) stageRelease(r *request) {
	if known := w.known[r.id.PG]; r.epoch < known {
		w.d.finish(r, errs.Newf(errs.StaleEpoch, "drive.release", w.d.dir, "group %d at epoch %d; the drive knows %d", r.id.PG, r.epoch, known))
		return
	}
	for _, c := range r.removals {
		w.addTombstone(extent.Tombstone{ChunkRemoval: c, RemovedMS: releasedMS}, number{})
	}
	w.others = append(w.others, r)
}

// addTombstone adds a chunk to the tombstones of the batch only once, because its shards must not be removed twice. If
// a chunk is both removed and released, the removal counts.
func (w *writer) addTombstone(t extent.Tombstone, was number) {
	if i, ok := w.removed[t.ChunkRemoval]; ok {
		w.tombs[i].RemovedMS = max(w.tombs[i].RemovedMS, t.RemovedMS)
		return
	}
	w.removed[t.ChunkRemoval] = len(w.tombs)
	w.tombs = append(w.tombs, tombstone{t, was})
}

func (w *writer) stageEpochs(r *request) {
	for _, e := range r.epochs {
		known := w.known[e.PG]
		switch {
		case r.keep && known > 0:
			w.epochs = append(w.epochs, extent.Epoch{PG: e.PG, Epoch: known})
		case !r.keep && e.Epoch > known:
			w.epochs = append(w.epochs, e)
		case !r.keep && e.Epoch == known:
			w.told[e.PG] = e.Epoch // already durable
		}
	}
	w.others = append(w.others, r)
}

// write writes the frames of the batch to the open extent, without a sync. It returns the end of the shards' frames and
// the end of all frames. After an error for lack of space, file descriptors or memory, the drive stays usable. Any other
// error fails the drive.
func (w *writer) write() (shardsEnd, end int64, err error) {
	if w.d.cfg.Rotating { // the shards of a batch are all different, so their order has no meaning
		slices.SortFunc(w.shards, func(a, b *request) int {
			return cmp.Or(bytes.Compare(a.id.Chunk[:], b.id.Chunk[:]), cmp.Compare(a.id.Stripe, b.id.Stripe))
		})
	}
	total := w.prepareLists()
	for _, r := range w.shards {
		total += int64(len(r.header) + extent.Padded(len(r.payload)))
	}
	if w.cur != nil && w.writtenEnd() > fileHeaderBytes && w.writtenEnd()+total > w.d.cfg.ExtentBytes {
		w.sealCurrent()
	}
	if err := w.d.Failed(); err != nil { // a sync of earlier batches may just have failed
		return 0, 0, err
	}
	if w.cur == nil {
		if err := w.begin(); err != nil {
			return 0, 0, w.failUnlessPasses(err)
		}
	}
	start := w.batchStart(total)
	shardsEnd, end = w.place(start, total)
	if err := w.writeBatch(start, end); err != nil {
		return 0, 0, w.failUnlessPasses(err)
	}
	for _, r := range w.shards {
		r.bufferDone()
	}
	if len(w.shards) > 0 && w.d.cfg.ReserveBytes <= 0 {
		w.d.counters.full.Store(false) // with a reserve, room updates it
	}
	w.unsynced.add(w.shards, start, shardsEnd)
	return shardsEnd, end, nil
}

// writtenEnd returns the end of the last frame of the open extent, whether it is synced or not.
func (w *writer) writtenEnd() int64 { return max(w.cur.size.Load(), w.unsynced.to) }

func (w *writer) failUnlessPasses(err error) error {
	if vfsx.IsNoSpace(err) || vfsx.IsShortage(err) {
		return err
	}
	w.d.Fail(err)
	return w.d.Failed()
}

// checkAfterSync verifies that the files still exist, because a sync succeeds even for files that another process has
// deleted.
func (w *writer) checkAfterSync() error {
	if err := w.d.Check(); err != nil {
		return err
	}
	var id vfsx.FileID
	err := w.d.outlast(func() (err error) {
		id, err = w.cur.file.ID()
		return err
	})
	if err == nil && id.Links == 0 {
		err = errors.New("the open extent was removed from its directory")
	}
	if err != nil {
		w.d.Fail(err)
	}
	return w.d.Failed()
}

// prepareLists creates the headers and payloads of tombstone, release and epoch frames, and returns their total length.
func (w *writer) prepareLists() (total int64) {
	add := func(t extent.Type, payload []byte) {
		h := extent.AppendList(nil, t, payload)
		w.lists = append(w.lists, h, payload)
		total += int64(len(h) + extent.Padded(len(payload)))
	}
	removed, released := make([]byte, 0, len(w.tombs)*extent.TombstoneBytes), []byte(nil)
	for _, t := range w.tombs {
		if t.RemovedMS == releasedMS {
			released = extent.AppendRelease(released, t.ChunkRemoval)
		} else {
			removed = extent.AppendTombstone(removed, t.Tombstone)
		}
	}
	for p := range slices.Chunk(removed, tombstonesMax*extent.TombstoneBytes) {
		add(extent.Tombstones, p)
	}
	for p := range slices.Chunk(released, tombstonesMax*extent.ReleaseBytes) {
		add(extent.Releases, p)
	}
	if len(w.epochs) > 0 {
		p := make([]byte, 0, len(w.epochs)*extent.EpochBytes)
		for _, e := range w.epochs {
			p = extent.AppendEpoch(p, e)
		}
		add(extent.Epochs, p)
	}
	return total
}

// place seals the frames in sequence, beginning at start, and collects their buffers. total is the sum of their lengths.
func (w *writer) place(start, total int64) (shardsEnd, end int64) {
	w.bufs = w.bufs[:0]
	off, syncedBefore := start, cmp.Or(w.unsynced.from, start)
	put := func(header, payload []byte) {
		extent.Seal(header, w.cur.salt, off, syncedBefore)
		w.bufs = append(w.bufs, header, payload)
		if pad := extent.Padded(len(payload)) - len(payload); pad > 0 {
			w.bufs = append(w.bufs, padding[:pad])
		}
		off += int64(len(header) + extent.Padded(len(payload)))
	}
	for _, r := range w.shards {
		if total >= alignedBatchMin && len(r.payload) >= vfsx.InPlaceMin {
			// These zeros save a copy of the payload. Every release skips them.
			if gap := vfsx.AlignmentGap(off+int64(len(r.header)), r.payload); gap > 0 && gap%extent.Align == 0 {
				w.bufs, off = append(w.bufs, padding[:gap]), off+gap
			}
		}
		r.at = location{place{w.cur.number, uint32(off)}, uint16(len(r.header)), uint32(len(r.payload))}
		put(r.header, r.payload)
	}
	shardsEnd = off
	for i := 0; i < len(w.lists); i += 2 {
		put(w.lists[i], w.lists[i+1])
	}
	return shardsEnd, off
}

// begin creates the next extent. Its header and its directory entry are durable before the first frame is written.
func (w *writer) begin() error {
	number, salt := w.next, randomSalt()
	if related := w.d.relatedSalts(number); len(related) > 0 && !w.randomSalts {
		salt = related[0]
	}
	w.next++
	name := w.d.extentPath(number)
	f, err := w.d.fs.CreateFile(name)
	if err != nil {
		return err
	}
	h := extent.FileHeader{Number: number, Drive: w.d.identity.DriveID, Salt: salt, BegunMS: w.d.cfg.Now().UnixMilli()}
	_, err = f.WriteV(0, [][]byte{h.Encode()})
	if err == nil {
		err = f.SyncData()
	}
	if err == nil {
		err = vfsx.SyncDir(w.d.fs, w.d.fs.PathJoin(w.d.dir, extentsName))
	}
	if err != nil {
		return errors.Join(err, f.Close(), w.d.fs.Remove(name))
	}
	w.cur = w.d.extents.add(number, extentRow{salt: salt, size: fileHeaderBytes}, f)
	w.touch(w.cur)
	return nil
}

// sealCurrent syncs and seals the open extent. The next batch updates its row.
func (w *writer) sealCurrent() {
	if w.syncDeferred() == nil {
		freePrefill(w.cur.file, w.cur.size.Load(), w.tail.written)
	}
	w.tail = tail{}
	w.cur.sealed.Store(true)
	w.touch(w.cur)
	w.d.extents.release(w.cur)
	w.cur = nil
	w.d.keeper.poke()
}

// refuse answers a batch that could not be written for lack of space, file descriptors or memory. If there is no space,
// it writes the requests that free space once more, to a new extent and without the appends.
func (w *writer) refuse(err error) {
	again := vfsx.IsNoSpace(err) && (len(w.shards) > 0 || w.d.ballast.held.Load())
	err = w.refusal(err)
	w.answerAll(w.shards, err)
	w.shards = w.shards[:0]
	switch {
	case len(w.tombs)+len(w.epochs) == 0:
		err = w.d.Failed() // there was nothing to write, and earlier batches were synced with their extent
	case again:
		w.lists = w.lists[:0]
		var shardsEnd, end int64
		if shardsEnd, end, err = w.write(); err == nil {
			err = w.syncAndIndex(shardsEnd, end)
		} else if w.d.Failed() == nil {
			err = w.refusal(err)
		}
	}
	w.answerAll(w.others, err)
}

// refusal cleans up after a failed write and returns the error for the callers: DriveFull or Busy.
func (w *writer) refusal(err error) error {
	w.d.ballast.noteError(err)
	if w.cur != nil {
		w.cutTail()
	}
	if err := w.d.Failed(); err != nil {
		return err
	}
	if vfsx.IsShortage(err) {
		return w.d.short("drive.append", err)
	}
	w.d.counters.full.Store(true)
	w.spaceLeft = 0
	return &errs.Error{Kind: errs.DriveFull, Op: "drive.append", Subject: w.d.dir, Err: err}
}

// cutTail seals the open extent after its last good frame, when a later write found no space. It zeroes the remains of
// that write. Otherwise, an index rebuilt from the extents could contain frames whose appends were rejected.
func (w *writer) cutTail() {
	e := w.cur
	size := w.writtenEnd()
	cut := false
	err := w.d.outlast(func() error {
		fi, err := e.file.Stat()
		if err != nil || fi.Size() <= size {
			return err
		}
		cut = true
		_, err = clearRange(e.file, size, fi.Size()-size)
		return err
	})
	if err == nil && cut && len(w.unsynced.shards) == 0 { // otherwise, sealCurrent syncs, and tolerates no error
		err = e.file.SyncData()
	}
	if err != nil && !vfsx.IsNoSpace(err) {
		w.d.Fail(err)
	}
	w.sealCurrent()
}

// enterIndex adds the new frames, which are now durable, to the index. If it is interrupted, only recovery can
// continue from there.
func (w *writer) enterIndex(shardsEnd, end int64) error {
	err := w.enterRows(shardsEnd, end)
	if vfsx.IsShortage(err) { // the retries took as long as the closing of a drive allows
		w.d.Fail(err)
		return w.d.Failed()
	}
	return err
}

func (w *writer) enterRows(shardsEnd, end int64) error {
	w.d.keeper.appended(end - w.cur.size.Load())
	if len(w.unsynced.shards) > 0 && w.lastWithShards != w.cur.number {
		w.lastWithShards = w.cur.number
		w.d.keeper.set(&w.d.keeper.due.flush, firstFlush)
	}
	w.rows.Reset()
	for _, s := range w.unsynced.shards {
		if err := w.putShard(s.id, s.at, s.sums, s.replace, s.replace != location{}); err != nil {
			return w.d.readFailed("drive.append", err)
		}
		if s.moved {
			w.d.counters.moves.Add(1)
		} else {
			w.d.counters.appends.Add(1)
			w.d.counters.appendBytes.Add(int64(s.at.payload))
		}
	}
	w.cur.size.Store(shardsEnd)
	w.touch(w.cur)
	if err := w.commitRows(); err != nil {
		return err
	}
	if end > shardsEnd {
		// Removals look for rows that this batch may have added.
		w.rows.Reset()
		if err := w.putLists(w.tombs, w.epochs); err != nil {
			return w.d.readFailed("drive.remove", err)
		}
		w.cur.addOthers(end-shardsEnd, w.d.cfg.Now().UnixMilli())
		w.cur.size.Store(end)
		w.touch(w.cur)
		if err := w.commitRows(); err != nil {
			return err
		}
		for _, r := range w.others {
			if r.kind == kindEpochs && !r.keep {
				w.tell(r.epochs)
			}
		}
	}
	return nil
}

func (w *writer) tell(epochs []extent.Epoch) {
	for _, e := range epochs {
		if e.Epoch == w.known[e.PG] {
			w.told[e.PG] = e.Epoch
		}
	}
}

// putShard adds a frame to the index. If replaces is true, the frame replaces the one at was.
func (w *writer) putShard(id storage.ShardID, at location, sums []byte, was location, replaces bool) error {
	w.recent.entered(&id)
	w.key = appendShardKey(w.key[:0], &id)
	w.row = appendShardRow(w.row[:0], at, sums)
	w.d.sizes.add(id.PG, at.frameBytes())
	e := w.d.extents.get(at.extent)
	e.live.Add(at.frameBytes())
	e.liveFrames.Add(1)
	w.touch(e)
	if err := w.rows.Set(w.key, w.row, nil); err != nil {
		return err
	}
	if !replaces {
		w.d.sizes.addToSums(&id, 1)
		w.d.extents.count(at.frameBytes(), 1)
		return nil
	}
	w.d.bad.forget(id)
	old := w.d.extents.get(was.extent)
	if old == nil {
		w.d.extents.count(at.frameBytes(), 1)
	} else {
		w.d.extents.count(at.frameBytes()-was.frameBytes(), 0) // in one step, so that concurrent readers neither miss a shard nor count it twice
	}
	return w.kill(id.PG, old, was)
}

// kill subtracts a frame from the counters of its extent and queues it for clearing. e is nil if the extent no longer
// exists.
func (w *writer) kill(pg storage.PGID, e *extentState, was location) error {
	w.d.sizes.add(pg, -was.frameBytes())
	if e == nil {
		return nil
	}
	e.live.Add(-was.frameBytes())
	e.liveFrames.Add(-1)
	w.touch(e)
	return w.queueDead(was.place, was.frameBytes())
}

func (w *writer) queueDead(p place, bytes int64) error {
	c := dead{p, uint32(bytes), w.d.cfg.Now().UnixMilli()}
	if e := w.d.extents.get(p.extent); e != nil {
		e.uncleared.Add(1)
	}
	w.nextClear++
	w.queued = true
	return w.rows.Set(clearKey(w.nextClear), c.row(), nil)
}

// putLists adds tombstones and epochs to the index. A tombstone removes the shards of its chunk.
func (w *writer) putLists(tombs []tombstone, epochs []extent.Epoch) error {
	if len(tombs) > 0 {
		slices.SortFunc(tombs, func(a, b tombstone) int { // the order of their rows
			return cmp.Or(cmp.Compare(a.PG, b.PG), bytes.Compare(a.Chunk[:], b.Chunk[:]))
		})
		s := chunkSearch{ix: w.d.index}
		for _, t := range tombs {
			// find reads everything before the first change, because it may fail for lack of file descriptors and be repeated.
			err := w.d.outlast(func() error { return s.find(t.ChunkRemoval, t.was) })
			if err == nil {
				err = w.putTombstone(&s, t.Tombstone)
			}
			if err != nil {
				return errors.Join(err, s.close())
			}
		}
		if err := s.close(); err != nil {
			return err
		}
	}
	for _, e := range epochs {
		if e.Epoch <= w.known[e.PG] {
			continue
		}
		w.known[e.PG] = e.Epoch
		if err := w.rows.Set(numberKey(rowEpoch, uint32(e.PG)), appendNumberRow(nil, uint64(e.Epoch)), nil); err != nil {
			return err
		}
	}
	return nil
}

// chunkSearch finds the rows of several chunks in the index, in the order of their keys.
type chunkSearch struct {
	ix *index
	it *pebble.Iterator // over the shards; nil if not open

	placed bool // it is at the first shard after those of the previous chunk

	// For the chunk of the last search.
	prefix    []byte   // key prefix of its shards
	keys      [][]byte // keys of the rows of its shards
	at        []location
	tombstone number // when it was removed
}

// find looks up a chunk. was is the known state of its tombstone.
func (s *chunkSearch) find(c storage.ChunkRemoval, was number) (err error) {
	s.keys, s.at = s.keys[:0], s.at[:0]
	if s.it == nil {
		if s.it, err = s.ix.db.NewIter(&pebble.IterOptions{LowerBound: []byte{rowShard}, UpperBound: rowEnd(rowShard)}); err != nil {
			return err
		}
	}
	prefix := appendChunkKey(s.prefix[:0], rowShard, c.PG, &c.Chunk)
	s.prefix = prefix
	// Data that is deleted together was usually stored together. Then the shards of the next chunk begin where those of
	// the last one end.
	ok := s.placed && s.it.Valid() && bytes.Compare(s.it.Key(), prefix) >= 0 || s.it.SeekGE(prefix)
	s.placed = false // in case this chunk is looked up again
	for ; ok && len(s.it.Key()) == shardKeyBytes && string(s.it.Key()[:chunkKeyBytes]) == string(prefix); ok = s.it.Next() {
		v, err := s.it.ValueAndErr()
		if err != nil {
			return errors.Join(err, s.close())
		}
		l, _, err := parseShardRow(v)
		if err != nil {
			return err
		}
		s.keys, s.at = append(s.keys, slices.Clone(s.it.Key())), append(s.at, l)
	}
	if err := s.it.Error(); err != nil {
		return errors.Join(err, s.close()) // an iterator does not recover from an error
	}
	if s.tombstone = was; !was.asked {
		s.tombstone.n, s.tombstone.there, err = s.ix.number(appendChunkKey(nil, rowTombstone, c.PG, &c.Chunk))
	}
	s.placed = err == nil
	return err
}

func (s *chunkSearch) close() error {
	if s.it == nil {
		return nil
	}
	it := s.it
	s.it, s.placed = nil, false
	return it.Close()
}

// putTombstone adds t to the index. s must have found its chunk. A release leaves no row.
func (w *writer) putTombstone(s *chunkSearch, t extent.Tombstone) error {
	if t.RemovedMS != releasedMS {
		w.recent.removed(t.ChunkRemoval)
	}
	for i, key := range s.keys {
		if err := w.rows.Delete(key, nil); err != nil {
			return err
		}
		id, err := parseShardKey(key)
		if err != nil {
			return err
		}
		w.d.sizes.addToSums(&id, -1)
		e := w.d.extents.get(s.at[i].extent)
		if e != nil {
			w.d.extents.count(-s.at[i].frameBytes(), -1)
		}
		if err := w.kill(t.PG, e, s.at[i]); err != nil {
			return err
		}
	}
	if t.RemovedMS == releasedMS {
		return nil
	}
	if !s.tombstone.there {
		w.d.counters.tombstones.Add(1)
	} else if int64(s.tombstone.n) >= t.RemovedMS {
		return nil
	}
	w.d.keeper.pokeOld()
	w.key = appendChunkKey(w.key[:0], rowTombstone, t.PG, &t.Chunk)
	return w.rows.Set(w.key, appendNumberRow(nil, uint64(t.RemovedMS)), nil)
}

// touch schedules the row of an extent to be written with this batch.
func (w *writer) touch(e *extentState) {
	if !e.touched {
		e.touched = true
		w.touched = append(w.touched, e)
	}
}

// untouch reverts touch for an extent that is about to be deleted.
func (w *writer) untouch(e *extentState) {
	if e.touched {
		e.touched = false
		w.touched = slices.DeleteFunc(w.touched, func(t *extentState) bool { return t == e })
	}
}

// commitRows writes the collected rows and the rows of the touched extents.
func (w *writer) commitRows() error {
	for _, e := range w.touched {
		e.touched = false
		if err := w.rows.Set(numberKey(rowExtent, e.number), e.row().encode(), nil); err != nil {
			return w.d.readFailed("drive.index", err)
		}
	}
	w.touched = w.touched[:0]
	if w.rows.Empty() {
		return nil
	}
	if err := w.rows.Commit(pebble.NoSync); err != nil {
		return w.d.readFailed("drive.index", err)
	}
	if w.queued {
		w.queued = false
		w.d.keeper.pokeClean() // not earlier: the keeper would find no rows
	}
	return nil
}

// sealOpen seals the open extent between two batches.
func (w *writer) sealOpen() error {
	if w.cur != nil {
		w.sealCurrent()
	}
	if err := w.d.Failed(); err != nil {
		return err
	}
	w.rows.Reset()
	return w.commitRows()
}
