package drive

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/extent"
	"cairn/storage/vfsx"

	"github.com/cockroachdb/pebble/v2"
)

// BadRange is a range of an extent that recovery skipped because it contains neither a valid frame nor zeros.
type BadRange struct {
	Extent uint32
	Off    int64
	Bytes  int64
	// Tail means that nothing in the range was known to be synced. Then the range is most likely the remainder of a batch
	// that was interrupted by a crash and never acknowledged. Otherwise, durable data is damaged.
	Tail   bool
	Reason string
}

// openIndex opens the index. If the index is unreadable or belongs to another drive, openIndex replaces it with an
// empty one.
func (d *Drive) openIndex() error {
	dir := d.fs.PathJoin(d.dir, indexName)
	marker := d.fs.PathJoin(d.dir, rebuildName)
	if _, err := d.fs.Stat(d.fs.PathJoin(d.dir, extentsName)); err != nil {
		return errs.New(errs.DriveFailed, "drive.open", d.dir, "the extents directory is missing")
	}
	_, err := d.fs.Stat(marker)
	noted := err == nil
	if noted {
		d.log.Warn("index corrupt, rebuilding it from the extents")
		if err := d.fs.RemoveAll(dir); err != nil {
			return err
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for range 2 {
		ours := false
		if d.index, err = openIndex(d); err == nil {
			if ours, err = d.index.ours(d.identity.DriveID); ours && err == nil {
				break
			}
			err = errors.Join(err, errors.New("the index is of another drive"), d.index.db.Close())
			d.index = nil
		}
		if isSystemError(err) {
			return err
		}
		d.log.Warn("index unusable, rebuilding it from the extents", "err", err)
		if err := d.fs.RemoveAll(dir); err != nil {
			return err
		}
	}
	if err != nil || !noted {
		return err
	}
	// Make the new index durable first: a crash must not keep the old index and lose the marker.
	if err := vfsx.SyncDir(d.fs, d.dir); err != nil {
		return err
	}
	if err := d.fs.Remove(marker); err != nil {
		return err
	}
	return vfsx.SyncDir(d.fs, d.dir)
}

// isSystemError reports whether an error comes from the operating system, so that a new index would not fix it.
func isSystemError(err error) bool {
	var no syscall.Errno
	return errors.As(err, &no) && no != syscall.ENOENT
}

// recover reads the rows of the index and the frames in the extents that the index does not contain.
//
// After a process was killed, files and directory entries may exist only in the cache of the operating system.
// Everything in the index must survive a power failure, because a retried request is acknowledged based on it. So
// recover syncs the data before it adds it to the index.
func (d *Drive) recover() error {
	if err := errors.Join(d.loadRows(), d.loadSkippedData()); err != nil {
		return err
	}
	if err := vfsx.SyncDir(d.fs, d.fs.PathJoin(d.dir, extentsName)); err != nil {
		return err
	}
	numbers, err := d.extentFiles()
	if err != nil {
		return err
	}
	rc := recovery{d: d, w: d.writer}
	if rc.holes, err = d.readHoleLog(); vfsx.IsShortage(err) {
		return err
	} else if err != nil {
		d.log.Warn("hole log unreadable, deleted data may be reported as damaged", "err", err)
	}
	if err := rc.lost(numbers); err != nil {
		return err
	}
	for _, number := range numbers {
		if err := rc.extent(number); err != nil {
			return fmt.Errorf("extent %s: %w", extent.Name(number), err)
		}
	}
	if d.writer.recent.floor, err = d.index.youngest(); err != nil {
		return err
	}
	d.writer.recent.chunks = nil
	if rc.frames > 0 {
		d.log.Info("recovered frames missing from the index", "frames", rc.frames, "skipped", rc.skipped)
	}
	return nil
}

// loadRows loads the extents, the epochs and the end of the clear queue from the index.
func (d *Drive) loadRows() error {
	w := d.writer
	err := d.index.each([]byte{rowExtent}, rowEnd(rowExtent), func(k, v []byte) (bool, error) {
		x, err := parseExtentRow(v)
		if err != nil || len(k) != 5 {
			return false, errors.Join(err, errRow)
		}
		number := keyNumber(k)
		d.extents.add(number, x, nil)
		w.next = max(w.next, number+1)
		return true, nil
	})
	if err != nil {
		return err
	}
	err = d.index.each([]byte{rowEpoch}, rowEnd(rowEpoch), func(k, v []byte) (bool, error) {
		e, err := parseNumberRow(v)
		w.known[storage.PGID(keyNumber(k))] = storage.Epoch(e)
		return true, err
	})
	if err != nil {
		return err
	}
	return d.index.each([]byte{rowClear}, rowEnd(rowClear), func(k, v []byte) (bool, error) {
		w.nextClear = clearNumber(k)
		c, err := parseDead(v)
		if e := d.extents.get(c.extent); e != nil {
			e.uncleared.Add(1)
		}
		return true, err
	})
}

// extentFiles returns the numbers of the extents in the directory, in order.
func (d *Drive) extentFiles() ([]uint32, error) {
	names, err := d.fs.List(d.fs.PathJoin(d.dir, extentsName))
	if err != nil {
		return nil, err
	}
	var numbers []uint32
	for _, name := range names {
		if n, ok := extent.ParseName(name); ok {
			numbers = append(numbers, n)
			d.writer.next = max(d.writer.next, n+1)
		} else {
			d.log.Warn("unknown file in the extents directory", "name", name)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

// recovery updates the index from the extents. It uses the functions of the writer before the writer runs. Each frame
// is added in one batch with the row of its extent, so a crash during recovery does no harm.
type recovery struct {
	d       *Drive
	w       *writer
	holes   map[uint32][]loggedHole
	frames  int
	skipped int
}

// extent recovers one file.
func (rc *recovery) extent(number uint32) error {
	d := rc.d
	e := d.extents.get(number)
	if e != nil && e.sealed.Load() {
		return rc.sealed(e)
	}
	f, err := d.fs.OpenFile(d.extentPath(number))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := settle(f, e); err != nil {
		return err
	}
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	if e == nil {
		if e, err = rc.unknown(number, f, fi.Size()); e == nil || err != nil {
			return err
		}
	}
	rc.checkLength(e, fi.Size())
	if err := rc.finishHoles(e, f, fi.Size()); err != nil {
		return err
	}
	d.keeper.set(&d.keeper.due.flush, 0) // otherwise, every crash would add to the next recovery
	if err := rc.replay(e, f, fi.Size()); err != nil {
		return err
	}
	e.sealed.Store(true)
	d.measureHoles(e)
	rc.w.touch(e)
	return rc.commit()
}

// sealed checks a file that is completely in the index. It does not open the file, because there are many.
func (rc *recovery) sealed(e *extentState) error {
	id, err := rc.d.fs.StatID(rc.d.extentPath(e.number))
	if err != nil {
		return err
	}
	rc.checkLength(e, id.Bytes)
	e.noteHoles(id)
	return nil
}

// checkLength notes if a file is shorter than the index says.
func (rc *recovery) checkLength(e *extentState, fileSize int64) {
	if size := e.size.Load(); fileSize < size {
		rc.d.log.Error("extent file truncated", "extent", e.number, "bytes", fileSize, "was", size)
		e.truncated.Store(true)
	}
}

// settle makes the data of f that recovery will add to the index durable: all of it, or the part after the size of e.
// It also removes the data from the cache, so that it is read from the medium: after a failed sync in an earlier
// process, the cache may contain data that never reached the medium.
func settle(f vfsx.File, e *extentState) error {
	if err := f.SyncData(); err != nil {
		return err
	}
	from := int64(0)
	if e != nil {
		from = e.size.Load() &^ (forgetAlign - 1)
	}
	f.Forget(from, extent.SizeBytesMax-from)
	return nil
}

// forgetAlign is the largest page size of a system cache. Partial pages are not removed from the cache.
const forgetAlign = 64 << 10

// unknown reads the header of a file that is not in the index. It returns nil without an error if the file contains
// nothing to recover.
func (rc *recovery) unknown(number uint32, f vfsx.File, size int64) (*extentState, error) {
	b := make([]byte, min(size, fileHeaderBytes))
	if _, err := f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	h, err := extent.ParseFileHeader(b)
	switch {
	case err == nil && h.Drive != rc.d.identity.DriveID:
		err = errs.Newf(errs.Foreign, "", "", "it is of drive %s", h.Drive.Short())
	case err == nil && h.Number != number:
		err = errs.Newf(errs.Foreign, "", "", "it is extent %d under another name", h.Number)
	case err == nil:
		return rc.d.extents.add(number, extentRow{salt: h.Salt, size: fileHeaderBytes}, nil), nil
	}
	if errors.Is(err, extent.ErrVersion) {
		return nil, err // this version cannot interpret the file
	}
	if size <= fileHeaderBytes && errors.Is(err, extent.ErrDamaged) {
		// A crash interrupted its creation: no frame is written before the header is durable.
		return nil, rc.d.fs.Remove(rc.d.extentPath(number))
	}
	return nil, rc.bad(BadRange{Extent: number, Bytes: size, Reason: err.Error()})
}

// pendingFrame is a frame that is not yet known to be synced.
type pendingFrame struct {
	off    int64
	header extent.Header
}

// replay adds the frames after the size of e to the index.
func (rc *recovery) replay(e *extentState, f vfsx.File, fileSize int64) error {
	s := extent.NewScanner(f, e.salt, e.size.Load(), fileSize)
	var pending []pendingFrame // frames of one batch
	var damage []BadRange
	durable := e.size.Load()
	for {
		fr, err := s.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if fr.Damage != nil {
			if err := rc.skip(&damage, BadRange{e.number, fr.Off, fr.Bytes, !unread(&fr), fr.Damage.Error()}); err != nil {
				return err
			}
			continue
		}
		if fr.Header.Durable > durable {
			durable = fr.Header.Durable
			if err := rc.enterPending(e, f, pending, false, &damage); err != nil {
				return err
			}
			pending = pending[:0]
		}
		h := fr.Header
		h.Sums = slices.Clone(h.Sums)
		pending = append(pending, pendingFrame{fr.Off, h})
	}
	if err := rc.enterPending(e, f, pending, true, &damage); err != nil {
		return err
	}
	if len(damage) == 0 { // the scanner has found only zeros after the last frame
		freePrefill(f, e.size.Load(), fileSize)
	}
	for _, b := range damage {
		// Only bytes that were read can show a torn write. The others stay in the extent, for scans and compactions.
		recorded := !b.Tail
		if b.Tail = b.Tail && b.Off >= durable; !b.Tail && b.Off+b.Bytes > e.size.Load() {
			e.size.Store(fileSize) // the range omits zeros at the end of its last frame
		}
		if !b.Tail {
			if err := rc.d.noteSkippedData(); err != nil {
				return err
			}
		}
		if recorded {
			continue
		}
		if err := rc.bad(b); err != nil {
			return err
		}
	}
	return nil
}

// unread reports whether a scanner has skipped a range because of a read error, so that it may contain intact frames.
func unread(fr *extent.Frame) bool {
	return fr.Damage != nil && !errors.Is(fr.Damage, extent.ErrDamaged)
}

// skip adds b to damage. Unless b may be a torn write, skip records it now: if this recovery is interrupted, the next
// one can begin after b.
func (rc *recovery) skip(damage *[]BadRange, b BadRange) error {
	if *damage = append(*damage, b); b.Tail {
		return nil
	}
	return errors.Join(rc.d.noteSkippedData(), rc.bad(b))
}

// enterPending adds frames to the index. If verify is true, it adds only frames with an intact payload.
func (rc *recovery) enterPending(e *extentState, f vfsx.File, frames []pendingFrame, verify bool, damage *[]BadRange) error {
	for i := range frames {
		p := &frames[i]
		var payload []byte
		if verify || p.header.Type != extent.Shard {
			payload = make([]byte, p.header.PayloadLen)
			_, err := f.ReadAt(payload, p.off+int64(p.header.Bytes))
			if err := unlessLost(err); err != nil {
				return err
			}
			if err == nil && p.header.Known && extent.Verify(p.header.Sums, 0, payload) >= 0 {
				err = errors.New("the payload does not match its checksums")
			}
			if err != nil {
				if err := rc.skip(damage, BadRange{e.number, p.off, p.header.FrameBytes(), !vfsx.IsLoss(err), err.Error()}); err != nil {
					return err
				}
				continue
			}
		}
		if err := rc.enter(e, p.off, &p.header, payload); err != nil {
			return err
		}
		e.size.Store(p.off + p.header.FrameBytes())
		rc.w.touch(e)
		if err := rc.commit(); err != nil {
			return err
		}
		rc.frames++
	}
	return nil
}

// enter adds one frame to the index.
func (rc *recovery) enter(e *extentState, off int64, h *extent.Header, payload []byte) error {
	if h.Type == extent.Shard && h.Known {
		return rc.shard(e, off, h)
	}
	e.addOthers(h.FrameBytes(), rc.d.cfg.Now().UnixMilli())
	switch {
	case !h.Known:
		rc.d.log.Warn("found frame written by a newer version", "extent", e.number, "off", off, "type", h.Type)
	case h.Type == extent.Tombstones:
		ts, err := extent.ParseTombstones(payload)
		if err != nil {
			return rc.bad(BadRange{e.number, off, h.FrameBytes(), false, err.Error()})
		}
		found := make([]tombstone, len(ts))
		for i, t := range ts {
			found[i].Tombstone = t
		}
		return rc.w.putLists(found, nil)
	case h.Type == extent.Releases:
		cs, err := extent.ParseReleases(payload)
		if err != nil {
			return rc.bad(BadRange{e.number, off, h.FrameBytes(), false, err.Error()})
		}
		found := make([]tombstone, len(cs))
		for i, c := range cs {
			found[i].Tombstone = extent.Tombstone{ChunkRemoval: c, RemovedMS: releasedMS}
		}
		return rc.w.putLists(found, nil)
	case h.Type == extent.Epochs:
		es, err := extent.ParseEpochs(payload)
		if err != nil {
			return rc.bad(BadRange{e.number, off, h.FrameBytes(), false, err.Error()})
		}
		return rc.w.putLists(nil, es)
	}
	return nil
}

// shard adds the frame of a shard to the index, unless its chunk was removed or a later frame of the shard is known.
func (rc *recovery) shard(e *extentState, off int64, h *extent.Header) error {
	w, id := rc.w, h.Shard.ID
	at := location{place{e.number, uint32(off)}, uint16(h.Bytes), uint32(h.PayloadLen)}
	_, removed, err := rc.d.index.number(appendChunkKey(nil, rowTombstone, id.PG, &id.Chunk))
	if err != nil {
		return err
	}
	was, exists, err := rc.d.index.location(appendShardKey(nil, &id))
	if err != nil {
		return err
	}
	other := rc.d.extents.get(was.extent)
	lost := exists && (other == nil || other.missing.Load())
	switch {
	case exists && was.place == at.place:
		return nil
	case removed, exists && !lost && was.after(at.place):
		return w.queueDead(at.place, at.frameBytes())
	}
	return w.putShard(id, at, h.Sums, was, exists)
}

func (rc *recovery) commit() error {
	err := rc.w.commitRows()
	rc.w.rows.Reset()
	return err
}

// bad records and logs a range that was skipped.
func (rc *recovery) bad(b BadRange) error {
	if len(b.Reason) > 200 {
		b.Reason = b.Reason[:200]
	}
	rc.skipped++
	rc.d.log.Warn("skipped damaged range during recovery", "extent", b.Extent, "off", b.Off, "bytes", b.Bytes, "tail", b.Tail, "reason", b.Reason)
	return rc.d.index.db.Set(badKey(place{b.Extent, uint32(b.Off)}), badRow(b), pebble.NoSync)
}

// lost finds extents that are in the index but not in the directory.
func (rc *recovery) lost(numbers []uint32) error {
	for _, e := range rc.d.extents.all() {
		if _, ok := slices.BinarySearch(numbers, e.number); ok {
			continue
		}
		if e.liveFrames.Load() == 0 {
			rc.d.extents.drop(e.number)
			if err := rc.d.index.db.Delete(numberKey(rowExtent, e.number), pebble.NoSync); err != nil {
				return err
			}
			continue
		}
		e.missing.Store(true)
		e.sealed.Store(true)
		rc.d.log.Error("extent missing, its shards are lost", "extent", e.number, "shards", e.liveFrames.Load())
		if err := rc.bad(BadRange{Extent: e.number, Bytes: e.size.Load(), Reason: "the extent is missing"}); err != nil {
			return err
		}
	}
	return nil
}

// Bad returns the ranges that recovery skipped during this start and, if their extents still exist, during earlier
// ones.
func (d *Drive) Bad() ([]BadRange, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.gate.Leave()
	var bad []BadRange
	err := d.index.each([]byte{rowBad}, rowEnd(rowBad), func(k, v []byte) (bool, error) {
		b, err := parseBad(k, v)
		bad = append(bad, b)
		return true, err
	})
	if err != nil {
		return nil, d.readFailed("drive.bad", err)
	}
	return bad, nil
}
