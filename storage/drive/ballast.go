package drive

import (
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/retry"
	"cairn/storage/vfsx"
)

const (
	// BallastBytesMax is enough to open a drive, to flush its three databases, and to compact extents in parts.
	BallastBytesMax = 64 << 20

	ballastName     = "ballast"
	ballastTestName = "ballast.tmp" // shows that there is space beside the ballast
	ballastPoolName = "ballast.new" // shows that files can still be created

	// An attempt to restore the ballast can take the last free bytes for a moment, so attempts must be rare.
	ballastRetryMin, ballastRetryMax = 10 * time.Second, 5 * time.Minute

	poolTestParts = 8 // a pool is tested whenever appends amount to one part in this many of the ballast
)

// ballast keeps a part of the reserve as a file, because statfs shows neither most quotas nor the limits of pools. When
// the file system rejects a write for lack of space, the drive deletes the file, so that it can still open and remove
// data. It then counts as full until there is space for the ballast and half as much again.
type ballast struct {
	d    *Drive
	pool bool // the file system may reject new files while existing ones can still grow, like mergerfs

	held     atomic.Bool // the file is complete
	full     atomic.Bool // a write has found no space since then
	untested int64       // bytes appended since the last test of a pool; only the writer uses it

	busy     atomic.Bool // KeepBallast or admitsCopy runs, and owns the test file and the following fields
	failures int
	retryAt  time.Time
	liveThen int64 // live bytes of the drive at the last failure
}

// FreeBallast deletes the ballast of a drive. If the drive is not open, set Config.Full for the next Open.
func FreeBallast(fs vfsx.FS, dir string) error {
	if err := errors.Join(removeBallastFile(fs, dir, ballastTestName), removeBallastFile(fs, dir, ballastName)); err != nil {
		return err
	}
	_ = vfsx.SyncDir(fs, dir) // it only makes some file systems return the space sooner
	return nil
}

func removeBallastFile(fs vfsx.FS, dir, name string) error {
	if err := fs.Remove(fs.PathJoin(dir, name)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// open runs before the databases of the drive are opened, because a lack of space would fail them.
func (b *ballast) open() {
	d := b.d
	if d.cfg.BallastBytes == 0 {
		return
	}
	b.pool = strings.HasPrefix(vfsx.ReadMounts(d.byPath).Find(d.dir).Type, "fuse")
	b.held.Store(b.occupies(ballastName, d.cfg.BallastBytes))
	if b.full.Store(d.cfg.Full); b.held.Load() {
		b.noteError(b.test(ballastTestName, d.cfg.BallastBytes/4))
	} else if u, err := d.DiskUsage(); err == nil && !d.cfg.Full && int64(u.AvailBytes) >= 2*d.cfg.BallastBytes {
		b.restore()
	}
}

// adjust corrects a result of statfs. The ballast counts as free. A full drive has too little for appends and for new
// metadata (writer.room), but enough for compactions in parts (keeper.moveBudget).
func (b *ballast) adjust(u vfs.DiskUsage, err error) (vfs.DiskUsage, error) {
	if b.held.Load() {
		u.AvailBytes += uint64(b.d.cfg.BallastBytes)
	}
	if b.full.Load() {
		u.AvailBytes = min(u.AvailBytes, uint64(b.d.cfg.ReserveBytes+b.d.cfg.BallastBytes)/2)
	}
	return u, err
}

// noteError frees the ballast if err is a lack of space. mergerfs reports that as EROFS if another branch is read-only.
func (b *ballast) noteError(err error) {
	if noSpace := vfsx.IsNoSpace(err) || b.pool && errors.Is(err, syscall.EROFS); !noSpace || b.d.cfg.BallastBytes == 0 {
		return
	}
	if !b.full.Swap(true) {
		b.d.log.Warn("file system or quota is full, rejecting uploads: delete objects, or give the drive more space", "err", err.Error())
	}
	b.free()
}

func (b *ballast) free() {
	if b.held.Swap(false) && FreeBallast(b.d.fs, b.d.dir) != nil {
		b.held.Store(true) // KeepBallast tries again
	}
}

// admits reports whether n bytes may be appended. A drive must notice that its pool rejects new files while the ballast
// can still undo that.
func (b *ballast) admits(n int64) bool {
	if b.untested += n; b.pool && b.untested > b.d.cfg.BallastBytes/poolTestParts && b.held.Load() {
		b.untested = 0
		b.noteError(b.test(ballastPoolName, 0))
	}
	return !b.full.Load()
}

// admitsCopy reports whether a compaction may copy n bytes. The free space of a full drive is only a guess (adjust), and
// a snapshot may retain the originals of earlier copies. So it tests whether as much again would be left.
func (b *ballast) admitsCopy(n int64) bool {
	if n == 0 || !b.full.Load() {
		return true
	}
	if b.busy.Swap(true) {
		return false
	}
	defer b.busy.Store(false)
	return errors.Join(b.allocate(ballastTestName, 2*n, true), removeBallastFile(b.d.fs, b.d.dir, ballastTestName)) == nil
}

// KeepBallast frees the ballast before other programs fill the file system, and restores it when there is space again.
// The owner calls it regularly. It does not wait.
func (d *Drive) KeepBallast() {
	b := &d.ballast
	if d.cfg.BallastBytes == 0 || d.Resting() && !b.full.Load() || b.busy.Swap(true) {
		return
	}
	go func() {
		defer b.busy.Store(false)
		if d.enter() == nil {
			defer d.gate.Leave()
			b.maintain()
		}
	}()
}

func (b *ballast) maintain() {
	u, err := b.d.cfg.FS.GetDiskUsage(b.d.dir)
	free, size := int64(u.AvailBytes), b.d.cfg.BallastBytes
	live, _ := b.d.Held()
	switch {
	case err != nil: // a write will report it
	case b.held.Load():
		if b.full.Load() || free < size/2 {
			b.free()
		}
	case free < 2*size:
	case b.full.Load() && (b.failures == 0 || b.failures > 1 && live < b.liveThen-size/4): // newly full, or deletes are freeing space
		b.failures = 0
		b.postpone()
		b.d.keeper.poke() // more extents are worth a compaction now
	case time.Until(b.retryAt) <= 0:
		b.restore()
	}
}

func (b *ballast) postpone() {
	b.failures++
	b.retryAt = time.Now().Add(retry.Delay(ballastRetryMin, ballastRetryMax, b.failures))
	b.liveThen, _ = b.d.Held()
}

// restore creates the ballast if there is space for it.
func (b *ballast) restore() {
	fs, dir, size := b.d.fs, b.d.dir, b.d.cfg.BallastBytes
	err := b.allocate(ballastTestName, size/2, true)
	if err == nil {
		err = b.allocate(ballastName, size, true)
	}
	if err == nil {
		err = b.test(ballastPoolName, 0)
	}
	if err == nil {
		err = removeBallastFile(fs, dir, ballastTestName)
	}
	if err != nil {
		_ = FreeBallast(fs, dir) // the next attempt replaces what is left
		b.noteError(err)
		b.postpone()
		return
	}
	if b.failures = 0; b.full.Swap(false) {
		b.d.log.Info("drive has space again")
	}
	b.held.Store(true)
}

// test returns the error of creating a file, and of reserving n bytes for it if that needs no writes.
func (b *ballast) test(name string, n int64) error {
	return errors.Join(b.allocate(name, n, false), removeBallastFile(b.d.fs, b.d.dir, name))
}

// allocate replaces a file by one that occupies n bytes. Its length stays 0 if the file system can reserve space.
// Otherwise, if write is set, it gets random bytes, which no file system compresses.
func (b *ballast) allocate(name string, n int64, write bool) (err error) {
	f, err := b.d.fs.Create(b.d.fs.PathJoin(b.d.dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Preallocate(0, n); vfsx.IsNoSpace(err) {
		return err
	}
	if !write || b.occupies(name, n) {
		return nil
	}
	for piece := make([]byte, min(n, 1<<20)); n > 0; n -= int64(len(piece)) {
		_, _ = rand.Read(piece) // never fails
		if _, err := f.Write(piece[:min(n, int64(len(piece)))]); err != nil {
			return err
		}
	}
	return f.Sync()
}

// occupies reports whether a file takes about n bytes. The file of another reserve, or the copy of one, may not.
func (b *ballast) occupies(name string, n int64) bool {
	id, err := b.d.fs.StatID(b.d.fs.PathJoin(b.d.dir, name))
	return err == nil && (id.Bytes == n || id.Bytes == 0 && id.Allocated >= n && id.Allocated <= 2*n)
}
