package drive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"

	"github.com/cockroachdb/pebble/v2"
)

const (
	cleanRowsMax  = 64 << 10 // rows of the clear queue per step, 2 MB: each step opens and syncs every extent that has rows
	moveBytesMax  = 4 << 20
	oldRowsMax    = 4096 // tombstones checked per step
	flushWait     = 10 * time.Second
	firstFlush    = 30 * time.Second // after the first shard of an extent: recovery misses only files that the index knows
	compactRetry  = 10 * time.Minute
	retryAfter    = time.Minute      // after a failed step
	shortageRetry = 10 * time.Second // for an extent that could not be opened for lack of file descriptors
)

// keeper is the goroutine that does the background work of a drive: it flushes the index, reads skipped ranges again,
// clears removed data, drops old tombstones and compacts extents. It sleeps while there is nothing to do. It punches
// holes itself; all its other writes go through the writer.
type keeper struct {
	d      *Drive
	ctx    context.Context
	cancel context.CancelFunc
	ended  chan struct{}
	begun  atomic.Bool
	wake   chan struct{}

	unflushed atomic.Int64
	cleared   bool // all dead frames were cleared in this round of compaction
	rereads   int  // rounds in which a skipped range was still unreadable
	punches   bool // the file system is known to support holes
	due       struct {
		sync.Mutex
		flush, clean, old, again, count, reread time.Time // when work is due; zero: no work
		compact                                 bool
	}
	counting   counting
	unreturned unreturned
}

func newKeeper(d *Drive) *keeper {
	k := &keeper{d: d, ended: make(chan struct{}), wake: make(chan struct{}, 1)}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	return k
}

// end stops the keeper if it was started.
func (k *keeper) end() {
	k.cancel()
	if k.begun.Load() {
		<-k.ended
	}
}

func (k *keeper) poked() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// set schedules a deadline after the given duration, unless it is due earlier, and wakes the keeper.
func (k *keeper) set(at *time.Time, after time.Duration) {
	k.due.Lock()
	due := time.Now().Add(after)
	sooner := at.IsZero() || due.Before(*at)
	if sooner {
		*at = due
	}
	k.due.Unlock()
	if sooner {
		k.poked()
	}
}

// appended counts bytes that the index has not flushed yet.
func (k *keeper) appended(n int64) {
	k.unreturned.written.Add(n)
	if k.unflushed.Add(n) >= k.d.cfg.FlushBytes {
		k.due.Lock()
		k.due.flush = time.Now()
		k.due.Unlock()
		k.poked()
		return
	}
	k.set(&k.due.flush, k.d.cfg.FlushAfter)
}

func (k *keeper) pokeClean() { k.set(&k.due.clean, k.d.cfg.CleanAfter) }
func (k *keeper) pokeOld()   { k.set(&k.due.old, k.d.cfg.MaintenanceEvery) }

// poke makes the keeper search for extents to compact.
func (k *keeper) poke() {
	k.due.Lock()
	k.due.compact = true
	k.due.Unlock()
	k.poked()
}

// run works until the keeper is stopped or the drive fails.
func (k *keeper) run() {
	defer close(k.ended)
	k.poke()
	k.set(&k.due.clean, 0)
	k.set(&k.due.old, 0)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		next := k.work()
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		} else {
			timer.Stop()
		}
		select {
		case <-k.ctx.Done():
			return
		case <-k.d.failed:
			return
		case <-k.wake:
		case <-timer.C:
		}
	}
}

// work does the work that is due and returns the time of the next work, or zero if none is scheduled.
func (k *keeper) work() (next time.Time) {
	if k.d.Resting() {
		return time.Time{} // the next wake pokes the keeper
	}
	k.step("flushing the index", k.take(&k.due.flush), k.flush, &k.due.flush)
	k.step("reading skipped ranges again", k.take(&k.due.reread), k.rereadAll, &k.due.reread)
	k.step("clearing removed data", k.take(&k.due.clean), k.clean, &k.due.clean)
	k.step("dropping old tombstones", k.take(&k.due.old), k.dropOld, &k.due.old)
	k.step("counting what placement groups take", k.take(&k.due.count), k.count, &k.due.count)
	again := k.take(&k.due.again)
	k.due.Lock()
	compact := k.due.compact || again
	k.due.compact = false
	k.due.Unlock()
	k.step("compacting", compact, k.compact, &k.due.again)

	k.due.Lock()
	defer k.due.Unlock()
	if k.due.compact {
		return time.Now()
	}
	for _, at := range []time.Time{k.due.flush, k.due.clean, k.due.old, k.due.again, k.due.count, k.due.reread} {
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}

// take reports whether a deadline has passed, and clears it if so.
func (k *keeper) take(at *time.Time) bool {
	k.due.Lock()
	defer k.due.Unlock()
	if at.IsZero() || time.Now().Before(*at) {
		return false
	}
	*at = time.Time{}
	return true
}

// step does one kind of work. If the work fails, step schedules it again after retryAfter.
func (k *keeper) step(what string, due bool, fn func() error, again *time.Time) {
	if !due || k.ctx.Err() != nil || k.d.Failed() != nil {
		return
	}
	if err := fn(); err != nil && k.ctx.Err() == nil && k.d.Failed() == nil {
		k.warn("drive: "+what, err)
		k.set(again, retryAfter)
	}
}

// warn logs a failure. A lack of file descriptors or memory has its own log message, because it affects everything.
func (k *keeper) warn(what string, err error, args ...any) {
	if vfsx.IsShortage(err) {
		vfsx.LogResourceShortage(k.d.fs, k.d.log, err)
		return
	}
	k.d.log.Warn(what, append(args, "err", err)...)
}

func (k *keeper) flush() error {
	k.unflushed.Store(0)
	if k.d.index.stalls() {
		return nil // flushes are already in progress, see flushIndex
	}
	// Do not wait for the flush: on a full disk, it continues only after the following steps have freed space.
	_, err := k.d.index.db.AsyncFlush()
	return err
}

// flushNow waits for a flush, but not forever, because there may be no space for it.
func (k *keeper) flushNow() error {
	ctx, cancel := context.WithTimeout(k.ctx, flushWait)
	defer cancel()
	if !k.d.flushIndex(ctx) {
		return errs.New(errs.Timeout, "drive.keeper", k.d.dir, "the index can't be flushed")
	}
	return nil
}

// job runs fn in the writer, between two batches.
func (k *keeper) job(fn func() error) error {
	r := k.d.newRequest(kindJob)
	r.job = fn
	return k.d.do(k.ctx, r)
}

// clean clears the dead frames in the queue, a limited number at a time. If an extent fails, its frames stay in the
// queue.
func (k *keeper) clean() (err error) {
	for from := []byte{rowClear}; from != nil && k.ctx.Err() == nil && k.d.Failed() == nil; {
		next, cerr := k.cleanSome(from)
		from, err = next, errors.Join(err, cerr)
	}
	if err != nil {
		// Retry, but not immediately: the disk may be full.
		k.set(&k.due.clean, time.Second)
	}
	k.poke()
	return err
}

type clearRow struct {
	number uint64 // in the queue
	dead
}

// cleanSome clears one page of the queue and returns the start of the next page, or nil after the last page.
func (k *keeper) cleanSome(from []byte) (next []byte, err error) {
	var rows []clearRow
	err = k.d.index.each(from, rowEnd(rowClear), func(key, v []byte) (bool, error) {
		c, err := parseDead(v)
		rows = append(rows, clearRow{clearNumber(key), c})
		return len(rows) < cleanRowsMax, err
	})
	if err != nil {
		return nil, k.d.readFailed("drive.clean", err)
	}
	if len(rows) == 0 {
		return nil, nil
	}
	if len(rows) == cleanRowsMax {
		next = clearKey(rows[len(rows)-1].number + 1)
	}
	slices.SortFunc(rows, func(a, b clearRow) int {
		return cmp.Or(cmp.Compare(a.extent, b.extent), cmp.Compare(a.off, b.off))
	})
	if next != nil || k.d.writeHoleLog(rows) != nil { // the log holds one page
		if err := k.flushNow(); err != nil {
			return nil, err
		}
	}
	k.d.counters.clears.Add(1)
	b := k.d.index.db.NewBatch()
	defer b.Close()
	for i := 0; i < len(rows); {
		j := i
		for j < len(rows) && rows[j].extent == rows[i].extent {
			j++
		}
		if cerr := k.clearExtent(rows[i:j]); cerr != nil {
			err = errors.Join(err, cerr)
			i = j
			continue
		}
		for ; i < j; i++ {
			if err := b.Delete(clearKey(rows[i].number), nil); err != nil {
				return nil, err
			}
		}
	}
	if !b.Empty() {
		if err := b.Commit(pebble.NoSync); err != nil {
			return nil, k.d.readFailed("drive.clean", err)
		}
	}
	return next, err
}

// clearExtent punches holes in place of dead frames of one extent and syncs it. It opens the file separately: if its
// sync fails, the writer's sync of the same file must report the error, too.
func (k *keeper) clearExtent(rows []clearRow) error {
	e := k.d.extents.get(rows[0].extent)
	if e == nil {
		return nil // the extent was deleted together with its frames
	}
	f, err := k.d.fs.OpenFile(k.d.extentPath(rows[0].extent))
	if errors.Is(err, os.ErrNotExist) {
		return k.d.Check()
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if k.punches, err = clearFrames(f, rows); err != nil {
		return err
	}
	if err := f.SyncData(); err != nil {
		k.d.Fail(err)
		return err
	}
	k.d.measureHoles(e)
	e.uncleared.Add(-int64(len(rows)))
	return nil
}

// clearFrames clears dead frames that are ordered by offset. It joins neighbors, which share a block.
func clearFrames(f vfsx.File, rows []clearRow) (punched bool, err error) {
	for i := 0; i < len(rows) && err == nil; {
		off, end := int64(rows[i].off), int64(rows[i].off)+int64(rows[i].bytes)
		for i++; i < len(rows) && int64(rows[i].off) <= end; i++ {
			end = max(end, int64(rows[i].off)+int64(rows[i].bytes))
		}
		if punched, err = clearRange(f, off, end-off); vfsx.IsLoss(err) {
			punched, err = clearReadable(f, off, end)
		}
	}
	return punched, err
}

// clearReadable is clearRange without the unreadable sectors at the ends of the range. A file system must read a sector
// to clear a part of it.
func clearReadable(f vfsx.File, off, end int64) (punched bool, err error) {
	unreadable := func(at int64) bool {
		_, err := f.ReadAt(make([]byte, 1), at)
		return vfsx.IsUnreadable(err)
	}
	if unreadable(off) {
		off = roundUp(off, sectorBytes)
	}
	if unreadable(end - 1) {
		end -= end % sectorBytes
	}
	if off >= end {
		return false, nil
	}
	return clearRange(f, off, end-off)
}

// clearRange overwrites n bytes at off so that they contain no frame. They read as zeros, whether it can punch a hole
// or not.
func clearRange(f vfsx.File, off, n int64) (punched bool, err error) {
	if err := f.PunchHole(off, n); !errors.Is(err, vfsx.ErrUnsupported) {
		return true, err
	}
	// On this file system, only compaction reclaims the space.
	zeros := make([]byte, min(n, 1<<20))
	for ; n > 0; n, off = n-int64(len(zeros)), off+int64(len(zeros)) {
		zeros = zeros[:min(n, int64(len(zeros)))]
		if _, err := f.WriteV(off, [][]byte{zeros}); err != nil {
			return false, err
		}
	}
	return false, nil
}

// dropOld drops the tombstones that are no longer needed.
func (k *keeper) dropOld() error {
	d := k.d
	// While the queue contains a dead frame, the frame is still in its extent. So keep all tombstones that are younger
	// than the frame's entry.
	horizon := d.cfg.Now().Add(-d.cfg.TombstoneTTL).UnixMilli()
	err := d.index.each([]byte{rowClear}, rowEnd(rowClear), func(_, v []byte) (bool, error) {
		c, err := parseDead(v)
		horizon = min(horizon, c.sinceMS-1)
		return true, err
	})
	if err != nil {
		return d.readFailed("drive.tombstones", err)
	}
	left, from := int64(0), []byte{rowTombstone}
	for from != nil && k.ctx.Err() == nil {
		var old [][]byte
		seen := 0
		var last []byte
		err := d.index.each(from, rowEnd(rowTombstone), func(key, v []byte) (bool, error) {
			at, err := parseNumberRow(v)
			if int64(at) <= horizon {
				old = append(old, slices.Clone(key))
			} else {
				left++
			}
			seen++
			last = append(last[:0], key...)
			return seen < oldRowsMax, err
		})
		if err != nil {
			return d.readFailed("drive.tombstones", err)
		}
		if err := k.job(func() error { return d.writer.forget(old, horizon) }); err != nil {
			return err
		}
		from = nil
		if seen == oldRowsMax {
			from = append(last, 0)
		}
	}
	d.counters.tombstones.Store(left)
	if left > 0 || k.onlyTombstones() {
		k.pokeOld()
	}
	k.poke() // some extents may contain only these tombstones
	return nil
}

// onlyTombstones reports whether a sealed extent contains only tombstones. Such an extent is deleted when its
// tombstones are old. After a start, this can be later than the time at which the tombstones themselves are dropped.
func (k *keeper) onlyTombstones() bool {
	for _, e := range k.d.extents.all() {
		if e.sealed.Load() && e.live.Load() == 0 && e.others.Load() > 0 {
			return true
		}
	}
	return false
}

// forget deletes tombstones if they are still old enough. It runs in the writer.
func (w *writer) forget(keys [][]byte, horizon int64) error {
	b := w.d.index.db.NewBatch()
	defer b.Close()
	for _, key := range keys {
		at, ok, err := w.d.index.number(key)
		if err != nil {
			return w.d.readFailed("drive.tombstones", err)
		}
		if ok && int64(at) <= horizon {
			if err := b.Delete(key, nil); err != nil {
				return err
			}
		}
	}
	if b.Empty() {
		return nil
	}
	return b.Commit(pebble.NoSync)
}

// compact rewrites the extents for which this is worthwhile, starting with those that have the least live data. If an
// extent fails, compact skips it for a while and continues with the others. When further extents become worthwhile, the
// keeper is woken again.
//
// compact deletes emptied extents together. The index must be flushed before a deletion, and a flush contains rows from
// the entire key space. A flush per extent would therefore rewrite the index for each of them.
func (k *keeper) compact() error {
	var empty []*extentState
	moved := int64(0)
	k.cleared = false
	space, err := k.space()
	if err != nil {
		return err
	}
	for _, e := range k.candidates(space) {
		if k.ctx.Err() != nil || k.d.Failed() != nil {
			return nil
		}
		space, err := k.space()
		if err != nil {
			return err
		}
		budget := k.moveBudget(e, space)
		if budget == 0 {
			k.set(&k.due.again, retryAfter)
			continue
		}
		if !k.worth(e, space) {
			continue
		}
		if k.awaitsSpace(e, space.free) {
			k.set(&k.due.again, spaceRetry)
			continue
		}
		if !e.missing.Load() && !k.d.ballast.admitsCopy(min(budget, k.kept(e))) {
			k.set(&k.due.again, retryAfter)
			break
		}
		k.unreturned.beginCopy(space.free)
		moved += e.live.Load()
		if done, err := k.empty(e, budget); err != nil {
			return err
		} else if done {
			empty = append(empty, e)
		} else if e.movedTo > 0 {
			k.set(&k.due.clean, 0) // the part has freed nothing until its holes are punched
			k.set(&k.due.again, spaceRetry)
			break
		}
		if moved >= k.d.cfg.FlushBytes {
			k.poke() // all candidates can take hours, and holes and flushes must not wait for that
			break
		}
	}
	if len(empty) == 0 {
		return nil
	}
	if err := k.unlink(empty); err != nil {
		return err
	}
	k.poke() // there may be enough space for more extents now
	return nil
}

// candidates returns the extents whose compaction is worthwhile, ordered by live data.
func (k *keeper) candidates(space capacity) (es []*extentState) {
	now := time.Now()
	for _, e := range k.d.extents.all() {
		if wait := e.skipUntil.Sub(now); wait > 0 {
			k.set(&k.due.again, wait)
			continue
		}
		if e.stuckAt != e.live.Load() && k.worth(e, space) {
			es = append(es, e)
		}
	}
	slices.SortFunc(es, func(a, b *extentState) int {
		return cmp.Or(cmp.Compare(a.live.Load(), b.live.Load()), cmp.Compare(a.number, b.number))
	})
	return es
}

// skip excludes an extent from compaction for a while. It logs nothing if the drive has failed or the keeper is
// stopping.
func (k *keeper) skip(e *extentState, err error) {
	wait := compactRetry
	if vfsx.IsShortage(err) {
		wait = shortageRetry
	}
	e.skipUntil = time.Now().Add(wait)
	k.set(&k.due.again, wait)
	if k.ctx.Err() == nil && k.d.Failed() == nil {
		k.warn("an extent can't be compacted now", err, "extent", e.number)
	}
}

// young returns the number of bytes of tombstones in e that a compaction may have to keep.
func (k *keeper) young(e *extentState) int64 {
	if k.d.cfg.Now().UnixMilli()-e.othersMS.Load() > k.d.cfg.TombstoneTTL.Milliseconds() {
		return 0
	}
	return e.others.Load()
}

// empty moves about budget bytes of the live data of e to the open extent, and reports whether e is no longer needed.
// If live data cannot be found or moved, e stays and is skipped until it has less live data.
func (k *keeper) empty(e *extentState, budget int64) (bool, error) {
	if err := k.seal(e); err != nil {
		return false, err
	}
	unread, err := k.reread(e.number)
	if err != nil {
		k.skip(e, err)
		return false, nil
	}
	if e.liveFrames.Load()+e.others.Load() > 0 && !e.missing.Load() {
		if e.movedTo, err = k.moveFrames(e, budget); e.movedTo > 0 {
			return false, nil
		} else if err != nil {
			if errs.Is(err, errs.NotImplemented) {
				e.stuckAt = e.live.Load()
			}
			k.skip(e, err)
			return false, nil
		}
	}
	// Read the counters between two batches. While a batch is being added to the index, the counters are ahead of the
	// rows, and the next flush must include the rows that removed the last frames.
	var live, frames int64
	err = k.job(func() error {
		live, frames = e.live.Load(), e.liveFrames.Load()
		return nil
	})
	if err != nil {
		return false, err
	}
	if live != 0 || frames != 0 || unread {
		e.stuckAt = live
		k.d.log.Warn("cannot compact extent, some of its frames are unreadable", "extent", e.number, "bytes", live)
		return false, nil
	}
	return true, nil
}

// unlink deletes extents that are no longer needed.
func (k *keeper) unlink(es []*extentState) error {
	if len(es) == 0 {
		return nil
	}
	// No row may refer to the number of a deleted file, not even after a crash.
	if err := k.flushNow(); err != nil {
		return err
	}
	// Remove the extents from the table first, so that no reader looks for a deleted file.
	err := k.job(func() error {
		for _, e := range es {
			k.d.extents.drop(e.number)
			k.d.writer.untouch(e)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, e := range es {
		if err := k.d.fs.Remove(k.d.extentPath(e.number)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err // the next start tries again
		}
	}
	err = k.d.outlast(func() error { return vfsx.SyncDir(k.d.fs, k.d.fs.PathJoin(k.d.dir, extentsName)) })
	if vfsx.IsShortage(err) {
		return err // the drive is being closed; the next start does it
	}
	if err != nil {
		k.d.Fail(err)
		return err
	}
	return k.forgetExtents(es)
}

// forgetExtents deletes the rows of extents whose files no longer exist, except the ranges that are Unreported.
func (k *keeper) forgetExtents(es []*extentState) error {
	return k.job(func() error {
		for _, e := range es {
			bad, err := k.d.badRangesOf(e.number)
			if err == nil {
				err = k.d.replaceBad(slices.DeleteFunc(bad, func(b BadRange) bool { return b.State == Unreported }))
			}
			if err == nil {
				err = k.d.index.db.Delete(numberKey(rowExtent, e.number), pebble.NoSync)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// moveFrames appends the live frames of e, and its tombstones and epochs that are still needed, to the open extent. It
// returns the offset at which to continue if the budget is spent, and otherwise 0.
func (k *keeper) moveFrames(e *extentState, budget int64) (next int64, err error) {
	a, err := k.d.extents.acquire(e.number)
	if err != nil || a == nil {
		return 0, err
	}
	defer k.d.extents.release(a)
	m := mover{k: k, e: e, file: a.file}
	next = max(fileHeaderBytes, e.movedTo)
	s := extent.NewScanner(a.file, e.salt, next, e.size.Load())
	var gaps []dead
	inParts := budget <= k.kept(e)
	for m.copied < budget && len(gaps) < cleanRowsMax/4 { // frames and gaps must share a page of the queue
		fr, err := s.Next()
		if errors.Is(err, io.EOF) {
			return 0, m.wait(0)
		}
		if err == nil {
			err = k.ctx.Err()
		}
		if err == nil && fr.Damage == nil {
			err = m.frame(&fr)
		}
		if fr.Off > next && inParts {
			gaps = append(gaps, m.gapEdges(next, fr.Off)...)
		}
		if err != nil {
			return 0, errors.Join(err, m.wait(0))
		}
		if inParts && fr.Damage == nil && fr.Header.Type == extent.Tombstones { // each would retain a block among the moved shards
			gaps = append(gaps, dead{place: place{e.number, uint32(fr.Off)}, bytes: uint32(fr.Bytes)})
		}
		next = fr.Off + fr.Bytes
	}
	if err := m.wait(0); err != nil { // tombstones may be cleared only when their copies are durable
		return 0, err
	}
	if err := k.queueGaps(gaps); err != nil {
		return 0, err
	}
	return next, nil
}

// mover moves frames through the writer, a limited number of bytes at a time.
type mover struct {
	k      *keeper
	e      *extentState
	file   vfsx.File
	sent   []chan error
	bytes  []int
	total  int
	copied int64 // bytes since the beginning
}

func (m *mover) frame(fr *extent.Frame) error {
	d, h := m.k.d, &fr.Header
	if !h.Known {
		// This version cannot decide whether the frame is needed. Treat it as live, so that the extent is kept.
		return errs.Newf(errs.NotImplemented, "drive.compact", d.dir, "extent %d holds a frame of a later release", m.e.number)
	}
	if h.Type == extent.Shard {
		at := location{place{m.e.number, uint32(fr.Off)}, uint16(h.Bytes), uint32(h.PayloadLen)}
		now, ok, err := d.index.location(appendShardKey(nil, &h.Shard.ID))
		if err != nil {
			return d.readFailed("drive.compact", err)
		}
		if !ok || now != at {
			return nil
		}
		payload, err := m.payload(fr)
		if err != nil {
			return unlessLost(err) // if the frame is lost, its row remains, and so does e
		}
		r := d.newRequest(kindMove)
		r.id, r.payload, r.replace = h.Shard.ID, payload, at
		// Copy the frame unchanged, even if the payload is damaged. Its checksums reveal the damage to every reader, and its
		// intact blocks stay readable.
		r.header = append(r.header[:0], fr.Raw...)
		return m.send(r, len(payload))
	}
	if h.Type == extent.Releases {
		return m.k.clearAll()
	}
	payload, err := m.payload(fr)
	if err != nil || extent.Verify(h.Sums, 0, payload) >= 0 {
		return unlessLost(err) // damaged, but the index has the same information
	}
	if h.Type == extent.Tombstones {
		return m.tombstones(payload)
	}
	es, err := extent.ParseEpochs(payload)
	if err != nil {
		return nil
	}
	r := d.newRequest(kindEpochs)
	r.epochs, r.keep = es, true
	return m.send(r, 0)
}

// clearAll clears the dead frames, once per round of compaction. After that, the release frames in sealed extents are
// no longer needed, because none of the frames to which they apply can be found. Release frames must not be copied:
// after a shard that was appended again, a copy would remove that shard.
func (k *keeper) clearAll() error {
	if k.cleared {
		return nil
	}
	err := k.clean()
	k.cleared = err == nil
	return err
}

func (m *mover) payload(fr *extent.Frame) ([]byte, error) {
	p := make([]byte, fr.Header.PayloadLen)
	_, err := m.file.ReadAt(p, fr.Off+int64(fr.Header.Bytes))
	return p, err
}

// tombstones moves the tombstones that still have a row in the index.
func (m *mover) tombstones(payload []byte) error {
	ts, err := extent.ParseTombstones(payload)
	if err != nil {
		return nil
	}
	r := m.k.d.newRequest(kindKeep)
	for _, t := range ts {
		at, ok, err := m.k.d.index.number(appendChunkKey(nil, rowTombstone, t.PG, &t.Chunk))
		if err != nil {
			return m.k.d.readFailed("drive.compact", err)
		}
		if ok {
			t.RemovedMS = int64(at)
			r.tombstones = append(r.tombstones, t)
		}
	}
	if len(r.tombstones) == 0 {
		m.k.d.free(r)
		return nil
	}
	return m.send(r, len(r.tombstones)*extent.TombstoneBytes)
}

// send passes r to the writer and waits while too many bytes are in progress.
func (m *mover) send(r *request, bytes int) error {
	m.copied += int64(r.bytes())
	m.k.unreturned.bytes += int64(r.bytes())
	done := make(chan error, 1)
	go func() { done <- m.k.d.do(m.k.ctx, r) }()
	m.sent, m.bytes = append(m.sent, done), append(m.bytes, bytes)
	m.total += bytes
	return m.wait(moveBytesMax)
}

// wait waits until at most max bytes are in progress.
func (m *mover) wait(max int) (err error) {
	for len(m.sent) > 0 && (m.total > max || len(m.sent) >= batchRequestsMax || max == 0) {
		if e := <-m.sent[0]; e != nil && e != errExists {
			err = errors.Join(err, e)
		}
		m.total -= m.bytes[0]
		m.sent, m.bytes = m.sent[1:], m.bytes[1:]
	}
	return err
}
