package drive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// probeName is the name of a small file that probes overwrite.
const probeName = "probe"

// Sizes of the writes of a probe, and maximum sizes of its reads.
const (
	probeBytes = 16 << 10
	LargeProbe = 512 << 10
)

// prober measures the time of small reads and writes. A probe does the same on every drive, independent of the drive's
// load, so that the times are comparable.
type prober struct {
	used atomic.Int64 // number of calls at the last call of Used

	busy atomic.Bool // a probe or Measure is using the following fields
	file vfsx.File
	pgs  storage.PGID // upper limit for the random choice of a placement group
}

// Used reports whether the drive had any reads or appends since the last call.
func (d *Drive) Used() bool {
	n := d.counters.calls.Load() + d.counters.appends.Load()
	return d.probes.used.Swap(n) != n
}

// AppendedBytes returns the number of bytes of all shards appended since the start.
func (d *Drive) AppendedBytes() int64 { return d.counters.appendBytes.Load() }

// Probe returns how long it takes now to read a few KiB from the medium, and to write and sync the same amount. If
// large is true, it reads and writes LargeProbe bytes. read is 0 if there is nothing to read. An error does not mean
// that the drive has failed: regular reads and writes will detect that.
func (d *Drive) Probe(_ context.Context, large bool) (read, write time.Duration, err error) {
	if !d.probes.busy.CompareAndSwap(false, true) {
		return 0, 0, errs.New(errs.Busy, "drive.probe", d.dir, "there is a probe under way")
	}
	defer d.probes.busy.Store(false)
	if err := d.enter(); err != nil {
		return 0, 0, err
	}
	defer d.gate.Leave()
	read, write, err = d.probe(large)
	return read, write, errs.Wrap(errs.Unavailable, "drive.probe", d.dir, err)
}

// probe does the work of Probe. The caller has entered the drive, and has set probes.busy.
func (d *Drive) probe(large bool) (read, write time.Duration, err error) {
	defer d.acquireHead()() // otherwise, it would measure a hard disk's queue
	if err = d.probes.open(d.fs, d.fs.PathJoin(d.dir, probeName)); err == nil {
		if large {
			read, write, err = d.probes.large()
		} else if write, err = d.probes.write(make([]byte, probeBytes)); err == nil {
			read, err = d.probeRead()
		}
	}
	return read, write, err
}

// Try checks whether a drive that is not open can be used again. It writes a file, syncs it, reads it from the medium
// and removes it. At least free bytes must be free. It returns the error of the file system as DriveFailed, or as Busy
// for lack of file descriptors or memory.
func Try(fs vfsx.FS, dir string, free int64) (err error) {
	if u, err := fs.GetDiskUsage(dir); err == nil && int64(u.AvailBytes) < free {
		return errs.Wrap(errs.DriveFailed, "drive.try", dir, fmt.Errorf("%d MiB are free, %d MiB are needed: %w", u.AvailBytes>>20, free>>20, syscall.ENOSPC))
	}
	name := fs.PathJoin(dir, probeName)
	if err := fs.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return failed("drive.try", dir, err)
	}
	f, err := fs.CreateFile(name)
	if err != nil {
		return failed("drive.try", dir, err)
	}
	p := prober{file: f}
	_, _, err = p.large()
	return failed("drive.try", dir, errors.Join(err, f.Close(), fs.Remove(name)))
}

// open opens the file for probes. The first probe after a start of the drive recreates the file with its full length,
// because writes that extend a file take longer.
func (p *prober) open(fs vfsx.FS, name string) error {
	if p.file != nil {
		return nil
	}
	if err := fs.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := fs.CreateFile(name)
	if err != nil {
		return err
	}
	p.file = f
	_, err = p.write(make([]byte, LargeProbe))
	return err
}

func (p *prober) write(b []byte) (time.Duration, error) {
	began := time.Now()
	if _, err := p.file.WriteV(0, [][]byte{b}); err != nil {
		return 0, err
	}
	err := p.file.SyncData()
	return time.Since(began), err
}

func (p *prober) large() (read, write time.Duration, err error) {
	b := make([]byte, LargeProbe)
	if write, err = p.write(b); err != nil {
		return 0, 0, err
	}
	p.file.Forget(0, LargeProbe)
	began := time.Now()
	_, err = p.file.ReadAt(b, 0)
	return time.Since(began), write, err
}

// probeRead reads from a shard, because the disk's own cache may contain the data that was just written.
func (d *Drive) probeRead() (time.Duration, error) {
	id, bytes, err := d.anyShard()
	if err != nil {
		return 0, d.readFailed("drive.probe", err)
	}
	if bytes == 0 {
		return 0, nil
	}
	began := time.Now()
	if d.read(&id, 0, make([]byte, min(bytes, probeBytes)), fromMedium) != nil {
		return 0, nil // the shard may have just been removed
	}
	took := time.Since(began)
	d.share.quick.Store(took < seekMin)
	return took, nil
}

// close must be called when no call to the drive is in progress.
func (p *prober) close() {
	if p.file != nil {
		_ = p.file.Close()
	}
}

// anyShard returns an approximately random shard. bytes is 0 if there is none.
func (d *Drive) anyShard() (id storage.ShardID, bytes int, err error) {
	from := func(pg storage.PGID, bornMS int64) error {
		chunk := storage.NewChunkID(bornMS, 0)
		return d.index.each(appendChunkKey(nil, rowShard, pg, &chunk), rowEnd(rowShard), func(k, v []byte) (bool, error) {
			l, _, err := parseShardRow(v)
			if err == nil {
				id, err = parseShardKey(k)
				bytes = int(l.payload)
			}
			return false, err
		})
	}
	pgs := d.probes.pgs
	if err = from(storage.PGID(rand.Uint32N(uint32(pgs)+1)), 0); err == nil && bytes == 0 {
		err = from(0, 0)
	}
	if err != nil || bytes == 0 {
		return id, 0, err
	}
	d.probes.pgs = max(pgs, 2*id.PG)
	// In this group, choose a chunk created near a random time since the creation of its first chunk.
	if born, now := id.Chunk.BirthMS(), d.cfg.Now().UnixMilli(); now > born {
		err = from(id.PG, born+rand.Int64N(now-born)) // the result may be in the next group; there may also be no result
	}
	return id, bytes, err
}
