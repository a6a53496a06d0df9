package drive

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"

	"github.com/cockroachdb/pebble/v2"
)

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
			err = errors.Join(cmp.Or(err, errors.New("the index is of another drive")), d.index.db.Close())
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
	return errors.As(err, &no) && no != syscall.ENOENT && !isIndexCorrupt(err)
}

// recover reads the rows of the index and the frames in the extents that the index does not contain.
//
// After a process was killed, files and directory entries may exist only in the cache of the operating system.
// Everything in the index must survive a power failure, because a retried request is acknowledged based on it. So
// recover syncs the data before it adds it to the index.
func (d *Drive) recover() error {
	if err := d.loadRows(); err != nil {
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
		d.writer.randomSalts = true
	}
	for number := range rc.holes {
		d.writer.randomSalts = d.writer.randomSalts || number >= d.writer.next
	}
	if err := rc.lost(numbers); err != nil {
		return err
	}
	for _, number := range numbers {
		if err := rc.extent(number); err != nil {
			return fmt.Errorf("extent %s: %w", extent.Name(number), err)
		}
	}
	if err := d.loadBad(numbers); err != nil {
		return err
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
	r := replay{recovery: rc, e: e, f: f, size: fi.Size(), durable: e.size.Load()}
	if err := r.run(); err != nil {
		return err
	}
	if r.keepTo > e.size.Load() {
		e.size.Store(r.size) // the range omits zeros at the end of its last frame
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
	salt, derived, err := rc.d.saltOf(number, f, size)
	skipped := BadRange{Extent: number, Bytes: size}
	switch {
	case err == nil:
		e := rc.d.extents.add(number, extentRow{salt: salt, size: fileHeaderBytes}, nil)
		e.damaged.Store(derived)
		return e, rc.d.replaceBad([]BadRange{skipped}) // of an earlier start
	case errs.Is(err, errs.Foreign):
		skipped.State = Reported
	case !errors.Is(err, extent.ErrDamaged) && !vfsx.IsLoss(err):
		return nil, err // this version cannot interpret the file, or the error does not concern its bytes
	case size <= fileHeaderBytes:
		// A crash interrupted its creation: no frame is written before the header is durable.
		return nil, rc.d.fs.Remove(rc.d.extentPath(number))
	}
	skipped.Reason = err.Error()
	if earlier, err := rc.d.badRangesOf(number); len(earlier) > 0 || err != nil {
		return nil, err
	}
	return nil, rc.bad(skipped)
}

// saltOf returns the salt of a file that is not in the index. derived means that the file has lost its header. Errors:
// Foreign, and those of extent.ReadFileHeader and extent.FindSalt.
func (d *Drive) saltOf(number uint32, f vfsx.File, size int64) (salt uint64, derived bool, err error) {
	h, err := extent.ReadFileHeader(f, size)
	switch {
	case errors.Is(err, extent.ErrDamaged) && size > fileHeaderBytes:
		d.log.Warn("extent header damaged, deriving it from the frames", "extent", number, "err", err)
		if salt, err = extent.FindSalt(f, size); err != nil {
			for _, related := range d.relatedSalts(number) {
				if extent.HasFrame(f, related, size) {
					return related, true, nil
				}
			}
		}
		return salt, true, err
	case err == nil && h.Drive != d.identity.DriveID:
		err = errs.Newf(errs.Foreign, "", "", "it is of drive %s", h.Drive.Short())
	case err == nil && h.Number != number:
		err = errs.Newf(errs.Foreign, "", "", "it is extent %d under another name", h.Number)
	}
	return h.Salt, false, err
}

// relatedSalts returns the salts that the known extents before and after a number suggest for it.
func (d *Drive) relatedSalts(number uint32) (salts []uint64) {
	all := d.extents.all()
	at, _ := slices.BinarySearchFunc(all, number, func(e *extentState, n uint32) int { return cmp.Compare(e.number, n) })
	for _, e := range all[max(0, at-1):min(at+1, len(all))] {
		salts = append(salts, extent.RelatedSalt(e.salt, e.number, number))
	}
	return slices.Compact(salts)
}

// pendingFrame is a frame that is not yet known to be synced.
type pendingFrame struct {
	off    int64
	header extent.Header
}

// replay is the recovery of the frames after the size of an extent.
type replay struct {
	*recovery
	e       *extentState
	f       vfsx.File
	size    int64          // of the file
	durable int64          // everything before this offset is known to be synced
	keepTo  int64          // end of the last recorded range that is not torn
	pending []pendingFrame // frames of one batch
	torn    []BadRange     // not recorded yet, because a later frame may show that they were synced
}

// run adds the frames to the index.
func (r *replay) run() error {
	s := extent.NewScanner(r.f, r.e.salt, r.durable, r.size)
	skippedBefore := r.skipped
	for {
		fr, err := s.Next()
		switch {
		case errors.Is(err, io.EOF):
			if err := r.enterPending(true); err != nil {
				return err
			}
			if r.skipped == skippedBefore && len(r.torn) == 0 { // the scanner has found only zeros after the last frame
				freePrefill(r.f, r.e.size.Load(), r.size)
			}
			return r.recordTorn(r.size)
		case err != nil:
		case fr.Damage != nil:
			err = r.skip(fr.Off, fr.Bytes, fr.Damage)
		default:
			if fr.Header.Durable > r.durable {
				r.durable = fr.Header.Durable
				err = r.enterPending(false)
			}
			fr.Header.Sums = slices.Clone(fr.Header.Sums)
			r.pending = append(r.pending, pendingFrame{fr.Off, fr.Header})
		}
		if err != nil {
			return err
		}
	}
}

// skip leaves out a range. Only bytes that were read can show a torn write.
func (r *replay) skip(off, bytes int64, damage error) error {
	b := BadRange{Extent: r.e.number, Off: off, Bytes: bytes, Reason: damage.Error()}
	if isUnread(damage) || off < r.durable {
		return r.record(b)
	}
	r.torn = append(r.torn, b)
	return nil
}

// record records a range. Unless it is torn, it stays in the extent, for later attempts, scans and compactions.
func (r *replay) record(b BadRange) error {
	if b.State != Torn {
		r.keepTo = max(r.keepTo, b.Off+b.Bytes)
	}
	return r.bad(b)
}

// recordTorn records the ranges of torn that begin before an offset. So if this recovery is interrupted, the next one
// can begin there.
func (r *replay) recordTorn(before int64) (err error) {
	r.torn = slices.DeleteFunc(r.torn, func(b BadRange) bool {
		if b.Off >= r.durable {
			b.State = Torn
		}
		if b.Off < before {
			err = errors.Join(err, r.record(b))
		}
		return b.Off < before
	})
	return err
}

// enterPending adds the pending frames to the index. If verify is true, it adds only those with an intact payload.
func (r *replay) enterPending(verify bool) error {
	for i := range r.pending {
		p := &r.pending[i]
		var payload []byte
		if verify || p.header.Type != extent.Shard {
			var damage error
			if payload, damage = readPayload(r.f, p.off, &p.header); damage != nil {
				if isUnread(damage) && !vfsx.IsLoss(damage) {
					return damage
				}
				if err := r.skip(p.off, p.header.FrameBytes(), damage); err != nil {
					return err
				}
				continue
			}
		}
		if err := r.recordTorn(p.off); err != nil {
			return err
		}
		if err := r.enter(r.e, p.off, &p.header, payload); err != nil {
			return err
		}
		r.e.size.Store(p.off + p.header.FrameBytes())
		r.w.touch(r.e)
		if err := r.commit(); err != nil {
			return err
		}
		r.frames++
	}
	r.pending = r.pending[:0]
	return nil
}

// readPayload reads and verifies the payload of the frame at off. Errors: extent.ErrDamaged, or that of f.
func readPayload(f vfsx.File, off int64, h *extent.Header) ([]byte, error) {
	payload := make([]byte, h.PayloadLen)
	if _, err := f.ReadAt(payload, off+int64(h.Bytes)); err != nil {
		return nil, err
	}
	if h.Known && extent.Verify(h.Sums, 0, payload) >= 0 {
		return nil, fmt.Errorf("%w: the payload does not match its checksums", extent.ErrDamaged)
	}
	return payload, nil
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
			return rc.bad(BadRange{e.number, off, h.FrameBytes(), Reported, err.Error()})
		}
		found := make([]tombstone, len(ts))
		for i, t := range ts {
			found[i].Tombstone = t
		}
		return rc.w.putLists(found, nil)
	case h.Type == extent.Releases:
		cs, err := extent.ParseReleases(payload)
		if err != nil {
			return rc.bad(BadRange{e.number, off, h.FrameBytes(), Reported, err.Error()})
		}
		found := make([]tombstone, len(cs))
		for i, c := range cs {
			found[i].Tombstone = extent.Tombstone{ChunkRemoval: c, RemovedMS: releasedMS}
		}
		return rc.w.putLists(found, nil)
	case h.Type == extent.Epochs:
		es, err := extent.ParseEpochs(payload)
		if err != nil {
			return rc.bad(BadRange{e.number, off, h.FrameBytes(), Reported, err.Error()})
		}
		return rc.w.putLists(nil, es)
	}
	return nil
}

// shard adds the frame of a shard to the index, unless its chunk was removed or a later frame of the shard is known.
func (rc *recovery) shard(e *extentState, off int64, h *extent.Header) error {
	w, id := rc.w, h.Shard.ID
	at := location{place{e.number, uint32(off)}, uint16(h.Bytes), uint32(h.PayloadLen)}
	was, dead, err := rc.lookUp(id, at.place)
	switch {
	case err != nil || was.place == at.place:
		return err
	case dead:
		return w.queueDead(at.place, at.frameBytes())
	}
	return w.putShard(id, at, h.Sums, was, was != location{})
}

// lookUp returns the location of a shard in the index, or the zero value. dead reports whether its frame at another
// place is not needed.
func (rc *recovery) lookUp(id storage.ShardID, at place) (was location, dead bool, err error) {
	_, removed, err := rc.d.index.number(appendChunkKey(nil, rowTombstone, id.PG, &id.Chunk))
	if err != nil {
		return was, false, err
	}
	was, exists, err := rc.d.index.location(appendShardKey(nil, &id))
	other := rc.d.extents.get(was.extent)
	return was, removed || (exists && other != nil && !other.missing.Load() && was.after(at)), err
}

func (rc *recovery) commit() error {
	err := rc.w.commitRows()
	rc.w.rows.Reset()
	return err
}

// bad records and logs a range that was skipped.
func (rc *recovery) bad(b BadRange) error {
	rc.skipped++
	rc.d.log.Warn("skipped damaged range during recovery",
		"extent", b.Extent, "off", b.Off, "bytes", b.Bytes, "torn", b.State == Torn, "reason", b.Reason)
	return rc.d.replaceBad(nil, b)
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
		if err := rc.bad(BadRange{Extent: e.number, Bytes: e.size.Load(), State: Reported, Reason: "the extent is missing"}); err != nil {
			return err
		}
	}
	return nil
}
