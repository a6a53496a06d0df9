package drive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive/extent"
)

// FrameInfo describes the frame of a shard in an extent, or a damaged range.
type FrameInfo struct {
	Extent  uint32
	Off     int64 // offset of the frame in the extent
	Bytes   int64 // length of the entire frame or range
	Payload int   // length of the shard; 0 for a damaged range
	Header  storage.ShardHeader
	Indexed bool  // the index refers to this frame
	Err     error // Corrupt: the shard or the range differs from what was written, or the index lacks the shard
}

// Scan reads all extents from beginning to end. It calls fn for every live shard that it finds in the files, after
// verifying the checksums, and for every damaged range, except those that the store need not hear of (see
// settled). It uses the index only to determine which frames are dead, that is, removed or replaced by a later one.
//
// Writes continue during a scan. Scan finds everything that existed when it began, and may find later data. It stops at
// the first error of fn and returns it. It also stops at errors that do not concern the bytes themselves (Busy: no file
// descriptors; Unavailable). fn may keep the info.
func (d *Drive) Scan(ctx context.Context, fn func(FrameInfo) error) error {
	return d.ScanFrom(ctx, 0, fn)
}

// Next returns the position after an intact frame, for ScanFrom. It returns 0 for damage, after which the start of the
// next frame is not known.
func (f *FrameInfo) Next() uint64 {
	if f.Err != nil {
		return 0
	}
	return uint64(f.Extent)<<32 | uint64(f.Off+f.Bytes)
}

// ScanFrom continues a Scan at a position from FrameInfo.Next. 0 is the beginning.
func (d *Drive) ScanFrom(ctx context.Context, from uint64, fn func(FrameInfo) error) error {
	d.keeper.pokeReread()
	bad, err := d.Bad()
	if err != nil {
		return err
	}
	s := frameScan{d: d, skipped: map[uint32][]BadRange{}, fn: fn, rested: time.Now().Add(scanBurst)}
	for _, b := range bad {
		s.skipped[b.Extent] = append(s.skipped[b.Extent], b)
	}
	moves, limit := d.counters.moves.Load(), d.end0()
	pos := position{uint32(from >> 32), int64(uint32(from))}
	for {
		e := d.extents.from(pos.number)
		if e == nil {
			return nil
		}
		if e.number > pos.number {
			pos = position{e.number, fileHeaderBytes}
		}
		sealed, size := e.sealed.Load(), e.size.Load()
		if size > pos.off {
			if err := s.extent(ctx, e, pos.off, size); err != nil {
				return err
			}
			pos.off = size
		}
		if pos.number > limit.number || pos.number == limit.number && pos.off >= limit.off {
			now := d.counters.moves.Load()
			if now == moves {
				return nil
			}
			// A compaction has moved frames, perhaps from the part that is not scanned yet to a place after the limit.
			moves, limit, s.chasing = now, d.end0(), true
		}
		if sealed {
			pos = position{e.number + 1, fileHeaderBytes}
		}
	}
}

// position is the progress of a scan.
type position struct {
	number uint32
	off    int64
}

// end0 returns the current end of the last extent.
func (d *Drive) end0() (p position) {
	if all := d.extents.all(); len(all) > 0 {
		last := all[len(all)-1]
		p = position{last.number, last.size.Load()}
	}
	return p
}

type frameScan struct {
	d       *Drive
	skipped map[uint32][]BadRange // by extent
	fn      func(FrameInfo) error
	buf     []byte
	file    scanBuffer

	rested  time.Time
	chasing bool // it reads what was written since its start, and would never end if it were slower than the clients

	// Contents of the clear queue for one extent at the last read, and the number of hole-punching steps begun by then.
	dead   []dead
	deadOf *extentState
	deadAt int64
}

// extent scans a part of one extent.
func (s *frameScan) extent(ctx context.Context, e *extentState, from, to int64) error {
	if err := s.d.enter(); err != nil {
		return err
	}
	a, err := s.d.extents.acquire(e.number)
	s.d.gate.Leave()
	if err != nil || a == nil {
		if s.d.extents.get(e.number) == nil {
			return nil // removed by a compaction
		}
		if err := unlessLost(err); err != nil {
			return errs.Wrap(lossKind(err), "drive.scan", s.d.extentPath(e.number), err)
		}
		return s.fn(FrameInfo{Extent: e.number, Off: from, Bytes: to - from,
			Err: errs.Wrap(errs.Corrupt, "drive.scan", s.d.extentPath(e.number), errors.Join(err, errors.New("the extent can't be opened")))})
	}
	defer s.d.extents.release(a)
	if err := s.header(a); err != nil {
		return err
	}
	s.file = scanBuffer{File: a.file, end: to, buf: s.file.buf[:0]}
	sc := extent.NewScanner(&s.file, e.salt, from, to)
	for {
		if s.rest(ctx); ctx.Err() != nil {
			return s.d.ctxError(ctx)
		}
		fr, err := sc.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = s.frame(a, &fr)
		}
		if err != nil {
			return err
		}
	}
}

// While clients use the drive, a scan takes an eighth of its time, in turns that are long compared with a seek.
const (
	scanTurn  = 100 * time.Millisecond
	scanRest  = 7 * scanTurn
	scanBurst = 5 * time.Second // before the first rest, so that a small drive needs none
)

func (s *frameScan) rest(ctx context.Context) {
	if s.chasing || time.Since(s.rested) < scanTurn {
		return
	}
	if s.d.HasClients() {
		retry.Sleep(ctx, scanRest)
	}
	s.rested = time.Now()
}

// header reports a damaged header of a file, and writes it again. Without it, a recovery has to search for the salt.
// The sector may stay bad, so the index is also flushed, and the file gets no further frames.
func (s *frameScan) header(e *extentState) error {
	b := make([]byte, fileHeaderBytes)
	_, cause := e.file.ReadAt(b, 0)
	if err := unlessLost(cause); err != nil {
		return errs.Wrap(lossKind(err), "drive.scan", s.d.extentPath(e.number), err)
	}
	if cause == nil {
		if _, cause = extent.ParseFileHeader(b); cause == nil {
			return nil
		}
	}
	if err := s.d.keeper.seal(e); err != nil {
		return err
	}
	s.d.keeper.set(&s.d.keeper.due.flush, 0)
	s.evacuate(e)
	if !errors.Is(cause, extent.ErrVersion) {
		s.restoreHeader(e)
	}
	return s.fn(FrameInfo{Extent: e.number, Bytes: fileHeaderBytes, Err: errs.Wrap(errs.Corrupt, "drive.scan", s.d.extentPath(e.number), cause)})
}

// restoreHeader overwrites a header of which no copy is intact. It shares no block with a frame.
func (s *frameScan) restoreHeader(e *extentState) {
	d := s.d
	if d.enter() != nil {
		return
	}
	defer d.gate.Leave()
	h := extent.FileHeader{Number: e.number, Drive: d.identity.DriveID, Salt: e.salt, BegunMS: d.cfg.Now().UnixMilli()}
	_, err := e.file.WriteV(0, [][]byte{h.Encode()})
	if err == nil {
		err = e.file.SyncData()
	}
	if err != nil {
		d.log.Warn("cannot rewrite damaged extent header, moving its shards instead", "file", d.extentPath(e.number), "err", err)
	}
}

// evacuate schedules the compaction of a damaged extent, after repairs have had time to replace its shards.
func (s *frameScan) evacuate(e *extentState) {
	e.damaged.Store(true)
	s.d.keeper.set(&s.d.keeper.due.again, retryAfter)
}

// frame reports one frame if it is live. It does not hold the gate while fn runs.
func (s *frameScan) frame(e *extentState, fr *extent.Frame) error {
	info := FrameInfo{Extent: e.number, Off: fr.Off, Bytes: fr.Bytes}
	if fr.Damage != nil {
		if s.settled(e, fr) {
			return nil
		}
		dead, err := s.clearing(e, fr)
		if dead || err != nil {
			return err
		}
		s.evacuate(e)
		info.Err = errs.Wrap(errs.Corrupt, "drive.scan", s.d.extentPath(e.number), fr.Damage)
		return s.fn(info)
	}
	if fr.Header.Type != extent.Shard || !fr.Header.Known {
		return nil
	}
	if err := s.d.show(&fr.Header); err != nil {
		return err
	}
	info.Header, info.Payload = fr.Header.Shard, fr.Header.PayloadLen
	if live, err := s.present(e, fr, &info); err != nil || !live {
		return err
	}
	cause, err := s.check(fr)
	if err != nil {
		return errs.Wrap(lossKind(err), "drive.scan", s.d.extentPath(e.number), err)
	}
	if cause == nil && !info.Indexed {
		cause = errors.New("the index lacks the shard, so no read finds it")
	}
	if cause != nil {
		// The shard may have just been removed, released or moved, and replaced by a hole.
		if live, err := s.present(e, fr, &info); err != nil || !live {
			return err
		}
		info.Err = errs.Wrap(errs.Corrupt, "drive.scan", s.d.extentPath(e.number), cause)
		if info.Indexed {
			s.d.bad.add(info.Header.ID, place{e.number, uint32(fr.Off)})
		}
	}
	return s.fn(info)
}

// present reports whether a frame of a shard is live, or should be because the index lacks it for no known reason.
func (s *frameScan) present(e *extentState, fr *extent.Frame, info *FrameInfo) (bool, error) {
	live, err := s.live(info)
	if err == nil && live && !info.Indexed { // the size of an extent is ahead of the rows until the writer ends its batch
		if err = s.d.keeper.job(func() error { return nil }); err == nil {
			live, err = s.live(info)
		}
	}
	if err != nil || !live || info.Indexed {
		return live, err
	}
	if s.settled(e, fr) {
		return false, nil // its header survived the crash, its payload did not
	}
	if released, err := s.queued(e, fr); released || err != nil {
		return false, err
	}
	// The scanner reads ahead. If the frame was dead for a long time, it may have been replaced by a hole since, and its
	// tombstone dropped after that. So read it again.
	_, err = extent.NewScanner(e.file, e.salt, fr.Off, fr.Off+fr.Bytes).Next()
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return err == nil, err
}

// settled reports whether recovery has skipped fr, and nothing more can be done about it: it is Torn, or it is
// unreadable and Reported. An unreadable range stays for ever, and the objects show whether they lack its shards.
func (s *frameScan) settled(e *extentState, fr *extent.Frame) bool {
	return slices.ContainsFunc(s.skipped[e.number], func(b BadRange) bool {
		if b.State == Reported && fr.Damage != nil && isUnread(fr.Damage) { // holes around it may have changed its bounds
			return b.Off < fr.Off+fr.Bytes && fr.Off < b.Off+b.Bytes
		}
		return b.State == Torn && b.Off == fr.Off && b.Bytes == fr.Bytes
	})
}

// clearing reports whether a damaged range is the remainder of dead frames that are being replaced by holes: either the
// clear queue contains it, or it no longer exists.
func (s *frameScan) clearing(e *extentState, fr *extent.Frame) (bool, error) {
	if err := s.d.enter(); err != nil {
		return false, err
	}
	defer s.d.gate.Leave()
	// The queue is long while much data is being removed. Read it again only if entries added since the last read may
	// already have been replaced by holes.
	if at := s.d.counters.clears.Load(); s.deadOf != e || s.deadAt != at && !s.isDead(fr) {
		if err := s.readQueue(e); err != nil {
			return false, err
		}
		s.deadOf, s.deadAt = e, at
	}
	if s.isDead(fr) || s.d.extents.get(e.number) != e {
		return true, nil // a compaction may have removed the extent and its rows in the queue
	}
	_, err := extent.NewScanner(e.file, e.salt, fr.Off, fr.Off+fr.Bytes).Next()
	if errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// queued reports whether the clear queue contains fr, or contained it before a compaction removed the extent. A shard
// that is neither in the index nor removed was released.
func (s *frameScan) queued(e *extentState, fr *extent.Frame) (bool, error) {
	if s.deadOf == e && s.isDead(fr) {
		return true, nil
	}
	if err := s.d.enter(); err != nil {
		return false, err
	}
	defer s.d.gate.Leave()
	at := s.d.counters.clears.Load()
	if err := s.readQueue(e); err != nil {
		return false, err
	}
	s.deadOf, s.deadAt = e, at
	return s.isDead(fr) || s.d.extents.get(e.number) != e, nil
}

// readQueue reads the entries of e in the clear queue, ordered by offset.
func (s *frameScan) readQueue(e *extentState) error {
	s.dead = s.dead[:0]
	err := s.d.index.each([]byte{rowClear}, rowEnd(rowClear), func(_, v []byte) (bool, error) {
		c, err := parseDead(v)
		if c.extent == e.number {
			s.dead = append(s.dead, c)
		}
		return true, err
	})
	if err != nil {
		return s.d.readFailed("drive.scan", err)
	}
	slices.SortFunc(s.dead, func(a, b dead) int { return cmp.Compare(a.off, b.off) })
	return nil
}

// isDead reports whether fr consists entirely of dead frames that were in the queue at the last read. Dead frames never
// become live again.
func (s *frameScan) isDead(fr *extent.Frame) bool {
	off := fr.Off
	for _, c := range s.dead {
		if int64(c.off) <= off {
			off = max(off, int64(c.off)+int64(c.bytes))
		}
	}
	return off >= fr.Off+fr.Bytes
}

// live looks up a frame in the index.
func (s *frameScan) live(info *FrameInfo) (bool, error) {
	if err := s.d.enter(); err != nil {
		return false, err
	}
	defer s.d.gate.Leave()
	id := &info.Header.ID
	at, ok, err := s.d.index.location(appendShardKey(nil, id))
	if err != nil {
		return false, s.d.readFailed("drive.scan", err)
	}
	if ok {
		info.Indexed = at.place == place{info.Extent, uint32(info.Off)}
		return info.Indexed, nil
	}
	info.Indexed = false
	_, removed, err := s.d.index.number(appendChunkKey(nil, rowTombstone, id.PG, &id.Chunk))
	if err != nil {
		return false, s.d.readFailed("drive.scan", err)
	}
	return !removed, nil
}

// check reads the payload and returns the damage that it finds as cause. If err is not nil, nothing is known about the
// payload.
func (s *frameScan) check(fr *extent.Frame) (cause, err error) {
	n := fr.Header.PayloadLen
	if cap(s.buf) < n {
		s.buf = make([]byte, n)
	}
	p, off := s.buf[:n], fr.Off+int64(fr.Header.Bytes)
	if got, err := s.file.ReadAt(p, off); err != nil && got < n {
		return err, unlessLost(err)
	}
	if extent.Verify(fr.Header.Sums, 0, p) >= 0 {
		return errors.New("the shard does not match its checksums"), nil
	}
	return nil, nil
}
