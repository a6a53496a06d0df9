package drive

import (
	"io"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// cachedRunMax is the maximum number of shards that one call of ReadCachedRun looks up: those of a chunk with full stripes.
const cachedRunMax = storage.ChunkBytesMax / storage.StripeBytes

// locatedShard is a copy of a shard's row.
type locatedShard struct {
	at   location
	sums []byte
}

var _ storage.CachedRunReader = (*Drive)(nil)

// ReadCachedRun implements storage.CachedRunReader. The index may have to wait for the disk, so another goroutine looks
// the shards up. A location can become outdated, but an extent is never reused: it then has the same bytes or zeros,
// which fail the checksum or the caller's authentication.
func (d *Drive) ReadCachedRun(id storage.ShardID, count int, unverified bool) (next func(p []byte, within time.Duration) error) {
	if d.cfg.Rotating || count < 2 || count > cachedRunMax { // hard disks have the loader instead
		return nil
	}
	r := &cachedRun{drive: d, located: make(chan []locatedShard, 1), unverified: unverified}
	go func() {
		shards := d.locateShards(id, count)
		if d.isFirstRead(id, shards) {
			r.declined.Store(true)
			shards = nil
		}
		r.located <- shards
		d.prefetch(shards[:min(len(shards), storage.PrefetchStripes)])
	}()
	return r.next
}

// cachedRun is a call of ReadCachedRun.
type cachedRun struct {
	drive      *Drive
	located    chan []locatedShard
	declined   atomic.Bool // see storage.ErrFirstRead
	unverified bool
	shards     []locatedShard // those that are left
	taken      int
}

func (r *cachedRun) next(p []byte, within time.Duration) error {
	err := r.read(p, within)
	if r.taken++; err != nil {
		r.shards = nil
		return err
	}
	r.shards = r.shards[1:]
	const half = storage.PrefetchStripes / 2
	if r.taken%half == 0 && len(r.shards) > half {
		r.drive.startPrefetch(r.shards[half:min(len(r.shards), storage.PrefetchStripes)])
	}
	return nil
}

// read fills p from the first shard that is left.
func (r *cachedRun) read(p []byte, within time.Duration) error {
	d, deadline := r.drive, time.Now().Add(within)
	if r.taken == 0 {
		select {
		case r.shards = <-r.located:
		case <-time.After(within):
			return errs.New(errs.Timeout, "drive.read", d.dir, "the index does not respond")
		}
	}
	if r.declined.Load() {
		return errs.Wrap(errs.Closed, "drive.read", d.dir, storage.ErrFirstRead)
	}
	if len(r.shards) == 0 {
		return errs.New(errs.Closed, "drive.read", d.dir, "the run has no further shard")
	}
	shard, verify := r.shards[0], !r.unverified || r.taken == 0
	if d.readCached(shard, p, verify) {
		return nil
	}
	select {
	case <-d.startLoad(shard.at):
	case <-time.After(time.Until(deadline)):
		return errs.New(errs.Timeout, "drive.read", d.dir, "the disk does not respond")
	}
	if !d.readCached(shard, p, verify) {
		return errs.New(errs.Closed, "drive.read", d.dir, "the shard is not in the page cache")
	}
	return nil
}

// locateShards returns the rows of count shards from id on, up to the first one that it cannot read.
func (d *Drive) locateShards(id storage.ShardID, count int) []locatedShard {
	if d.enter() != nil {
		return nil
	}
	defer d.gate.Leave()
	run, end := make([]locatedShard, 0, count), id
	end.Stripe += uint16(count)
	var memory []byte
	_ = d.index.each(appendShardKey(nil, &id), appendShardKey(nil, &end), func(k, v []byte) (bool, error) { // ReadAt will report errors
		if found, err := parseShardKey(k); err != nil || found != id {
			return false, err
		}
		at, sums, err := parseShardRow(v)
		if err == nil {
			memory = append(memory, sums...)
			run = append(run, locatedShard{at, memory[len(memory)-len(sums):]})
			id.Stripe++
		}
		return true, err
	})
	return run
}

// readCached fills p with the first bytes of a shard, if that needs no access to the disk.
func (d *Drive) readCached(s locatedShard, p []byte, verify bool) bool {
	if len(p) > int(s.at.payload) || d.enter() != nil {
		return false
	}
	defer d.gate.Leave()
	e := d.extents.acquireOpen(s.at.extent)
	if e == nil {
		return false
	}
	defer d.extents.releaseLater(e)
	d.counters.calls.Add(1)
	if !verify {
		return vfsx.ReadCached(e.file, p, s.at.payloadOff())
	}
	scratch := d.scratch.Get().(*scratch)
	defer d.scratch.Put(scratch)
	scratch.mode = verified
	bad, err := readBlocks(scratch, cachedFile{e.file}, s.at, s.sums, 0, p)
	return bad < 0 && err == nil
}

// cachedFile is a file whose reads fail instead of waiting for the disk.
type cachedFile struct{ vfsx.File }

func (f cachedFile) ReadAt(p []byte, off int64) (int, error) {
	if !vfsx.ReadCached(f.File, p, off) {
		return 0, io.ErrUnexpectedEOF
	}
	return len(p), nil
}
