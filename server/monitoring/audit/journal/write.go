package journal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
)

// run writes groups until the journal is closed.
func (j *Journal) run() {
	defer close(j.done)
	var file vfs.File // the open segment; nil: there is none
	spare := newGroup()
	for {
		g, closing := j.take(spare)
		if g.records > 0 {
			var err error
			file, err = j.write(file, g)
			text := g.text[:0]
			if g.timer != nil {
				g.timer.Stop()
			}
			g.end(err)
			spare = newGroup() // waiting callers still use g
			if cap(text) <= 2*gatherBytes {
				spare.text = text
			}
		} else {
			spare = g
		}
		file = j.endSegment(file, closing)
		if closing && g.records == 0 {
			return
		}
	}
}

// take waits until there is something to do. Then it returns the collected group, and new records are collected in
// spare.
func (j *Journal) take(spare *group) (g *group, closing bool) {
	for {
		runtime.Gosched() // if the processors are busy, other goroutines are about to append, and can share the sync. Otherwise, this does not pause
		j.mu.Lock()
		var pause time.Duration
		if g := j.gather; g.records > 0 && !g.waits && !j.closing && !j.rotate && len(g.text) < gatherBytes {
			pause = gatherEvery - time.Since(g.first)
		}
		if ready := j.gather.records > 0 || j.closing || j.rotate; ready && pause <= 0 {
			g, j.gather = j.gather, spare
			closing = j.closing
			j.mu.Unlock()
			return g, closing
		}
		j.mu.Unlock()
		if pause <= 0 {
			<-j.poke
			continue
		}
		timer := time.NewTimer(pause)
		select {
		case <-j.poke:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// write makes a group durable, in a new segment if the open one cannot be written. If requests are rejected while they
// cannot be recorded, it retries until it succeeds. Otherwise, it drops and counts the records that it cannot write.
func (j *Journal) write(file vfs.File, g *group) (vfs.File, error) {
	for try := 1; ; try++ {
		var err error
		if file == nil {
			file, err = j.begin(g.required)
		}
		if err == nil {
			if _, err = file.Write(g.text); err == nil {
				err = file.SyncData()
			}
		}
		j.mu.Lock()
		if err == nil {
			s := j.openLocked()
			s.synced += int64(len(g.text))
			s.times.join(g.times)
			j.records += g.records
			j.trouble, j.retrying = "", false
			j.judgeLocked()
			j.mu.Unlock()
			return file, nil
		}
		if s := j.openLocked(); s != nil { // after a failed sync, the file is not written again
			s.open = false
		}
		if j.trouble == "" {
			j.cfg.Logger.Error("cannot write audit records", "dir", j.cfg.Dir, "err", err)
		}
		giveUp := try > 1 && (!j.limits.Hold || j.closing)
		j.trouble, j.retrying = err.Error(), !giveUp
		j.judgeLocked()
		if giveUp {
			j.dropped += g.records
			g.lost = err
			if !j.limits.Hold {
				err = nil // the operator has chosen this
			}
		}
		j.mu.Unlock()
		if file != nil {
			_ = file.Close()
			file = nil
		}
		if giveUp {
			return nil, err
		}
		if try > 1 {
			time.Sleep(retryAfter)
		}
	}
}

// endSegment ends the open segment if it is full or must be ended.
func (j *Journal) endSegment(file vfs.File, closing bool) vfs.File {
	j.mu.Lock()
	s := j.openLocked()
	end := s != nil && (s.synced >= segmentBytesMax || j.rotate || closing)
	if end {
		s.open = false
	}
	j.rotate = false
	j.mu.Unlock()
	if end && file != nil {
		_ = file.Close() // all its data is synced
		return nil
	}
	return file
}

// begin creates a new segment. One that needs the disk's reserve ends after its first write.
func (j *Journal) begin(mayUseReserve bool) (vfs.File, error) {
	if j.cfg.Unusable != nil {
		return nil, j.cfg.Unusable
	}
	noRoom := j.makeRoom()
	if noRoom != nil && !mayUseReserve {
		return nil, noRoom
	}
	if err := j.makeDir(); err != nil {
		return nil, err
	}
	j.mu.Lock()
	s := &Segment{Number: j.next, Begun: j.cfg.Now(), begun: time.Now(), open: true, synced: headerBytes, known: true}
	j.next++
	j.rotate = j.rotate || noRoom != nil
	j.mu.Unlock()
	if _, err := rand.Read(s.Unique[:]); err != nil {
		return nil, err
	}
	f, err := j.cfg.FS.CreateFile(j.path(s.name()))
	if err != nil {
		return nil, err
	}
	if _, err = f.Write(s.header()); err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = vfsx.SyncDir(j.cfg.FS, j.cfg.Dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), j.cfg.FS.Remove(j.path(s.name())))
	}
	j.mu.Lock()
	j.segments = append(j.segments, s)
	j.mu.Unlock()
	return f, nil
}

// makeDir creates the directory. Other users of the machine have no access, because records show who did what.
func (j *Journal) makeDir() error {
	if _, err := j.cfg.FS.Stat(j.cfg.Dir); err == nil {
		return nil
	}
	if err := j.cfg.FS.MkdirAll(j.cfg.Dir, 0o700); err != nil {
		return err
	}
	return vfsx.SyncDir(j.cfg.FS, j.cfg.FS.PathDir(j.cfg.Dir))
}

// makeRoom ensures that the disk keeps its reserve. To that end, it removes segments that were delivered.
func (j *Journal) makeRoom() error {
	if j.cfg.Reserve == nil {
		return nil
	}
	for {
		usage, err := j.cfg.FS.GetDiskUsage(j.cfg.FS.PathDir(j.cfg.Dir))
		if err != nil || int64(usage.AvailBytes) >= j.cfg.Reserve()+segmentBytesMax {
			return nil // an unknown amount of free space is no reason to lose a record
		}
		if !j.dropOldest(0) {
			return fmt.Errorf("the disk has only %d MiB left", usage.AvailBytes>>20)
		}
	}
}

// dropOldest removes the oldest segment if all of it was delivered and all delivered segments together have more than
// keep bytes.
func (j *Journal) dropOldest(keep int64) bool {
	j.mu.Lock()
	if len(j.segments) == 0 || j.segments[0].open || j.segments[0].Number >= j.shipped.Segment {
		j.mu.Unlock()
		return false
	}
	var kept int64
	for _, s := range j.segments {
		if s.Number < j.shipped.Segment {
			kept += s.synced
		}
	}
	s := j.segments[0]
	if kept <= keep {
		j.mu.Unlock()
		return false
	}
	j.segments = append([]*Segment(nil), j.segments[1:]...)
	j.mu.Unlock()
	if err := j.cfg.FS.Remove(j.path(s.name())); err != nil && !errors.Is(err, os.ErrNotExist) {
		j.cfg.Logger.Warn("cannot remove old audit journal segment", "file", j.path(s.name()), "err", err)
	}
	return true
}

func appendFrame(b, text []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, frameMagic)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(text)))
	b = binary.LittleEndian.AppendUint32(b, sum(text))
	return append(b, text...)
}
