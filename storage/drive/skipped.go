package drive

import (
	"errors"
	"io"
	"slices"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"

	"github.com/cockroachdb/pebble/v2"
)

// BadRange is a range of an extent that recovery skipped, because it is unreadable or contains neither a valid frame nor
// zeros. It is recorded before the size of the extent passes it.
type BadRange struct {
	Extent uint32
	Off    int64 // 0: the whole file
	Bytes  int64
	State  BadState
	Reason string
}

// BadState says what a BadRange means for the store. Its values are stored.
type BadState byte

const (
	// Unreported means that the range may have acknowledged shards. The index never knew them, so only a comparison with
	// other drives finds them.
	Unreported BadState = 0
	// Torn means that nothing in the range was known to be synced. Then it is most likely the remainder of a batch that
	// was interrupted by a crash and never acknowledged.
	Torn BadState = 1
	// Reported means that the store needs no further notice of the range.
	Reported BadState = 2
)

const (
	reasonBytesMax = 200
	rereadPauseMax = 24 * time.Hour // a bad sector can block a hard disk for seconds
)

func (b BadRange) key() []byte { return badKey(place{b.Extent, uint32(b.Off)}) }

// Bad returns the recorded ranges.
func (d *Drive) Bad() ([]BadRange, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.gate.Leave()
	return d.badRanges([]byte{rowBad}, rowEnd(rowBad))
}

func (d *Drive) badRangesOf(number uint32) ([]BadRange, error) {
	return d.badRanges(numberKey(rowBad, number), badKey(place{number, 1<<32 - 1}))
}

func (d *Drive) badRanges(from, to []byte) (bad []BadRange, err error) {
	err = d.index.each(from, to, func(k, v []byte) (bool, error) {
		b, err := parseBad(k, v)
		bad = append(bad, b)
		return true, err
	})
	if err != nil {
		return nil, d.readFailed("drive.bad", err)
	}
	return bad, nil
}

// replaceBad replaces the records of old with those of ranges, in one batch. Only the writer calls it, or Open.
func (d *Drive) replaceBad(old []BadRange, ranges ...BadRange) error {
	batch := d.index.db.NewBatch()
	defer batch.Close()
	var err error
	for _, b := range old {
		err = errors.Join(err, batch.Delete(b.key(), nil))
	}
	for _, b := range ranges {
		err = errors.Join(err, batch.Set(b.key(), badRow(b), nil))
	}
	if err != nil || batch.Empty() {
		return err
	}
	return batch.Commit(pebble.NoSync)
}

// SkippedData reports whether the drive may lack acknowledged shards, because a range is Unreported.
func (d *Drive) SkippedData() bool { return d.skippedData.Load() }

// AcceptSkippedData records that the store will compare the drive with others. A crash may undo it.
func (d *Drive) AcceptSkippedData() error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	return d.keeper.job(func() error {
		bad, err := d.badRanges([]byte{rowBad}, rowEnd(rowBad))
		if err != nil {
			return err
		}
		bad = slices.DeleteFunc(bad, func(b BadRange) bool { return b.State != Unreported })
		for i := range bad {
			bad[i].State = Reported
		}
		d.skippedData.Store(false)
		return d.replaceBad(nil, bad...)
	})
}

// loadBad drops the records that have outlived their files, and notes what the others ask for. files are the numbers of
// the extents in the directory.
func (d *Drive) loadBad(files []uint32) error {
	bad, err := d.badRanges([]byte{rowBad}, rowEnd(rowBad))
	if err != nil {
		return err
	}
	var obsolete []BadRange
	for _, b := range bad {
		d.writer.next = max(d.writer.next, b.Extent+1)
		_, exists := slices.BinarySearch(files, b.Extent)
		switch {
		case b.State == Unreported:
			d.skippedData.Store(true)
		case !exists && d.extents.get(b.Extent) == nil:
			obsolete = append(obsolete, b)
		}
		if exists && b.State != Torn {
			d.keeper.pokeReread()
		}
	}
	return d.replaceBad(obsolete)
}

// pokeReread makes the keeper try the skipped ranges again.
func (k *keeper) pokeReread() { k.set(&k.due.reread, 0) }

// rereadAll tries all skipped ranges again, and repeats that at growing intervals while one is unreadable.
func (k *keeper) rereadAll() error {
	bad, err := k.d.badRanges([]byte{rowBad}, rowEnd(rowBad))
	again := false
	for _, b := range slices.CompactFunc(bad, func(a, b BadRange) bool { return a.Extent == b.Extent }) {
		unread, rereadErr := k.reread(b.Extent)
		again, err = again || unread, errors.Join(err, rereadErr)
	}
	if again {
		k.rereads++
		k.set(&k.due.reread, retry.Delay(retryAfter, rereadPauseMax, k.rereads))
	}
	return err
}

// reread adds the intact frames in the skipped ranges of an extent to the index. unread reports whether a range is
// still unreadable. It may have the last copy of a shard, so the file must stay.
func (k *keeper) reread(number uint32) (unread bool, err error) {
	bad, err := k.d.badRangesOf(number)
	if err != nil {
		return false, err
	}
	for _, b := range bad {
		e := k.d.extents.get(number)
		var left bool
		switch {
		case b.State == Torn || (e != nil && e.missing.Load()):
		case e != nil:
			left, err = k.rereadRange(e, b)
		case b.Off == 0:
			left, err = k.rereadFile(b)
		}
		if err != nil {
			return false, err
		}
		unread = unread || left
	}
	return unread, nil
}

// rereadFile is reread for a file whose salt is unknown.
func (k *keeper) rereadFile(b BadRange) (unread bool, err error) {
	f, err := k.d.fs.OpenFile(k.d.extentPath(b.Extent))
	if err != nil {
		return false, unlessLost(err)
	}
	defer f.Close()
	salt, derived, err := k.d.saltOf(b.Extent, f, b.Bytes)
	if err != nil {
		return vfsx.IsLoss(err), nil // its record has the reason
	}
	var e *extentState
	err = k.job(func() error {
		e = k.d.extents.add(b.Extent, extentRow{sealed: true, salt: salt, size: b.Bytes}, nil)
		k.d.writer.rows.Reset()
		k.d.writer.touch(e)
		return k.d.writer.commitRows()
	})
	if err != nil {
		return false, err
	}
	e.damaged.Store(derived)
	k.poke()
	return k.rereadRange(e, b)
}

// rereadRange is reread for one range. It replaces its record with those of the parts that are still bad.
func (k *keeper) rereadRange(e *extentState, b BadRange) (unread bool, err error) {
	a, err := k.d.extents.acquire(e.number)
	if err != nil || a == nil {
		return true, unlessLost(err)
	}
	defer k.d.extents.release(a)
	var left []BadRange
	s := extent.NewScanner(a.file, e.salt, max(b.Off, fileHeaderBytes), e.size.Load())
	for end := b.Off; end < b.Off+b.Bytes; {
		fr, err := s.Next()
		if errors.Is(err, io.EOF) || (err == nil && fr.Off >= b.Off+b.Bytes) {
			break
		}
		if err == nil && fr.Damage == nil {
			err = k.enterLate(a, &fr)
		}
		if err != nil {
			return true, unlessLost(err)
		}
		if end = min(fr.Off+fr.Bytes, b.Off+b.Bytes); fr.Damage != nil {
			left = append(left, BadRange{Extent: e.number, Off: fr.Off, Bytes: end - fr.Off, Reason: fr.Damage.Error()})
			unread = unread || isUnread(fr.Damage)
		}
	}
	if !unread && e.stuckAt >= 0 {
		e.stuckAt = -1
		k.poke()
	}
	if len(left) == 0 {
		k.d.log.Info("recovered range that was skipped earlier", "extent", b.Extent, "off", b.Off, "bytes", b.Bytes)
	}
	return unread, k.job(func() error {
		state := Reported // as of now, because AcceptSkippedData may have run meanwhile
		if b.State == Unreported && k.d.SkippedData() {
			state = Unreported
		}
		for i := range left {
			left[i].State = state
		}
		return k.d.replaceBad([]BadRange{b}, left...)
	})
}

// enterLate adds a frame to the index of a running drive, or sets its Damage.
func (k *keeper) enterLate(e *extentState, fr *extent.Frame) error {
	h := &fr.Header
	if h.Type == extent.Releases {
		return nil // it would also remove shards that were appended after it
	}
	payload, damage := readPayload(e.file, fr.Off, h)
	return k.job(func() error {
		w, id := k.d.writer, h.Shard.ID
		_, staged := w.inBatch[id]
		if _, unsynced := w.unsynced.ids[id]; staged || unsynced {
			return errs.New(errs.Busy, "drive.reread", id.String(), "the shard is just being written")
		}
		rc := recovery{d: k.d, w: w}
		if damage != nil && h.Type == extent.Shard && h.Known {
			if _, dead, err := rc.lookUp(id, place{e.number, uint32(fr.Off)}); err != nil {
				return k.d.readFailed("drive.reread", err)
			} else if dead {
				damage = nil // its payload is not needed
			}
		}
		if fr.Damage = damage; damage != nil {
			return nil
		}
		w.rows.Reset()
		if err := rc.enter(e, fr.Off, h, payload); err != nil {
			return k.d.readFailed("drive.reread", err)
		}
		w.touch(e)
		return w.commitRows()
	})
}

// isUnread reports whether damage is a read error, so that the bytes may be intact.
func isUnread(damage error) bool { return !errors.Is(damage, extent.ErrDamaged) }
