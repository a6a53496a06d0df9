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

	"cairn/storage/base/retry"
	"cairn/storage/drive/vfsx"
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

	allocateParts = 16 // files grow by one part in this many of the ballast, so that a failure shows how much has fit
)

// ballast keeps a part of the reserve as a file, because statfs shows neither most quotas nor the limits of pools. When
// the file system rejects a write for lack of space, the drive deletes the file, so that it can still open and remove
// data. It then counts as full until there is space for the ballast and half as much again.
type ballast struct {
	d    *Drive
	pool bool // the file system may reject new files while existing ones can still grow, like mergerfs

	held     atomic.Bool  // the file is complete
	full     atomic.Bool  // a write has found no space since then
	limited  atomic.Bool  // statfs showed space at that moment, so a quota or pool has rejected the write
	left     atomic.Int64 // bytes that a full drive can still write: what the ballast or restore got, less the growth of metadata
	untested int64        // bytes appended since the last test of a pool; only the writer uses it

	busy     atomic.Bool // KeepBallast or admitsCopy runs, and owns the test file and the following fields
	failures int
	retryAt  time.Time
	liveThen int64 // live bytes of the drive at the last failure
	counted  int64 // metadataBytes when left was last updated; 0: not since the drive became full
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
	if d.cfg.Full {
		b.noteLimit()
	}
	if b.full.Store(d.cfg.Full); b.held.Load() {
		b.left.Store(d.cfg.BallastBytes)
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
		u.AvailBytes = min(u.AvailBytes, b.fullBytes())
	}
	return u, err
}

// fullBytes is the most free space that a full drive reports.
func (b *ballast) fullBytes() uint64 { return uint64(b.d.cfg.ReserveBytes+b.d.cfg.BallastBytes) / 2 }

// atQuota reports whether adjust has lowered the free bytes of u because of a limit that statfs does not show. A file
// system that was really full can also show space again before the ballast is back.
func (b *ballast) atQuota(u vfs.DiskUsage) bool {
	return b.full.Load() && b.limited.Load() && u.AvailBytes == b.fullBytes()
}

// noteLimit records whether statfs contradicts a write that has just found no space.
func (b *ballast) noteLimit() {
	u, err := b.d.cfg.FS.GetDiskUsage(b.d.dir)
	b.limited.Store(err == nil && u.AvailBytes > b.fullBytes())
}

// forMetadata lowers the free bytes of a full drive as metadata uses up the freed ballast, so that the leaders reject
// small rows and then delete markers (design rule 19). Half of the ballast remains to remove data and to open the drive.
func (b *ballast) forMetadata(free int64) int64 {
	switch left, size := b.left.Load(), b.d.cfg.BallastBytes; {
	case !b.full.Load() || left >= size*3/4:
		return free
	case left >= size/2:
		return min(free, b.d.cfg.ReserveBytes/4)
	}
	return 0
}

// countMetadata subtracts from left what the databases have taken since the last call. A test by allocation would take
// the last bytes from them, so it cannot be repeated as often.
func (b *ballast) countMetadata() {
	before := b.counted
	if b.counted = metadataBytes(b.d.cfg.FS, b.d.dir, map[uint64]bool{}); before > 0 {
		b.left.Add(before - b.counted)
	}
}

// metadataBytes returns the space of the files below dir, except extents. Checkpoints link files, so it notes their inodes in seen.
func metadataBytes(fs vfsx.FS, dir string, seen map[uint64]bool) (n int64) {
	names, _ := fs.List(dir) // the next count makes up for what this one misses
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		id, err := fs.StatID(path)
		if err != nil || name == extentsName || seen[id.Inode] {
			continue
		}
		seen[id.Inode] = true
		n += id.Allocated
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			n += metadataBytes(fs, path, seen)
		}
	}
	return n
}

// noteError frees the ballast if err is a lack of space. mergerfs reports that as EROFS if another branch is read-only.
func (b *ballast) noteError(err error) {
	if noSpace := vfsx.IsNoSpace(err) || (b.pool && errors.Is(err, syscall.EROFS)); !noSpace || b.d.cfg.BallastBytes == 0 {
		return
	}
	if !b.full.Swap(true) {
		b.noteLimit()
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
// a snapshot may retain the originals of earlier copies. So it tests whether as much again would be left, or at least
// the quarter of the ballast that the drive needs to open.
func (b *ballast) admitsCopy(n int64) bool {
	if n == 0 || !b.full.Load() {
		return true
	}
	size := b.d.cfg.BallastBytes
	need := n + min(n, size/4)
	hopeless := n > size/4 && need > b.left.Load()+size/allocateParts // a test that fails takes the last bytes for a moment
	if hopeless || b.busy.Swap(true) {
		return false
	}
	defer b.busy.Store(false)
	_, err := b.allocate(ballastTestName, need, true)
	return errors.Join(err, removeBallastFile(b.d.fs, b.d.dir, ballastTestName)) == nil
}

// KeepBallast frees the ballast before other programs fill the file system, and restores it when there is space again.
// The owner calls it regularly. It does not wait.
func (d *Drive) KeepBallast() {
	b := &d.ballast
	if d.cfg.BallastBytes == 0 || (d.Resting() && !b.full.Load()) || b.busy.Swap(true) {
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
	if b.full.Load() && !b.held.Load() && !b.d.Resting() {
		b.countMetadata()
	}
	switch {
	case err != nil: // a write will report it
	case b.held.Load():
		_, err := b.d.cfg.FS.StatID(b.d.fs.PathJoin(b.d.dir, ballastName)) // not a use that keeps the drive from resting
		if b.full.Load() || free < size/2 || errors.Is(err, os.ErrNotExist) {
			b.free()
		}
	case free < 2*size: // statfs shows the limit
		b.left.Store(free)
	case b.full.Load() && (b.failures == 0 || (b.failures > 1 && live < b.liveThen-size/4)): // newly full, or deletes are freeing space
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

// restore creates the ballast if there is space for it. Otherwise, it notes how much space there is.
func (b *ballast) restore() {
	fs, dir, size := b.d.fs, b.d.dir, b.d.cfg.BallastBytes
	var got int64
	beside, err := b.allocate(ballastTestName, size/2, true)
	if err == nil {
		got, err = b.allocate(ballastName, size, true)
	}
	if err == nil {
		err = removeBallastFile(fs, dir, ballastTestName)
	}
	if err != nil {
		_ = FreeBallast(fs, dir) // the next attempt replaces what is left
		b.noteLimit()
		b.countMetadata()
		b.left.Store(beside + got)
		b.noteError(err)
		b.postpone()
		return
	}
	b.counted = 0
	b.left.Store(size)
	if b.failures = 0; b.full.Swap(false) {
		b.d.log.Info("drive has space again")
	}
	b.held.Store(true)
}

// test returns the error of creating a file, and of reserving n bytes for it if that needs no writes.
func (b *ballast) test(name string, n int64) error {
	_, err := b.allocate(name, n, false)
	return errors.Join(err, removeBallastFile(b.d.fs, b.d.dir, name))
}

// allocate replaces a file by one that occupies n bytes, and returns how many it got. Its length stays 0 if the file
// system can reserve space. Otherwise, if write is set, it gets random bytes, which no file system compresses.
func (b *ballast) allocate(name string, n int64, write bool) (got int64, err error) {
	f, err := b.d.fs.Create(b.d.fs.PathJoin(b.d.dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for written := int64(0); got < n; {
		end := min(n, got+max(sectorBytes, b.d.cfg.BallastBytes/allocateParts))
		if err := f.Preallocate(got, end-got); vfsx.IsNoSpace(err) {
			return got, err
		}
		if write && !b.occupies(name, end) {
			if err := writeRandom(f, end-written); err != nil {
				return got, err
			}
			written = end
		}
		if write && b.pool { // its space ends where it rejects new files
			if err := b.test(ballastPoolName, 0); err != nil {
				return got, err
			}
		}
		got = end
	}
	return got, nil
}

func writeRandom(f vfs.File, n int64) error {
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
	return err == nil && (id.Bytes == n || (id.Bytes == 0 && id.Allocated >= n && id.Allocated <= 2*n))
}
