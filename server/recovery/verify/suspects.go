package verify

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// examineMax limits the chunks that are examined at a time. Each needs up to 1 MiB.
const examineMax = 64

func (r *run) parallel() int {
	return cmp.Or(r.cfg.Parallel, min(max(1, len(r.cfg.Drives)), examineMax))
}

// compare examines the suspect chunks: first those that rows name, then the others.
func (r *run) compare(ctx context.Context) error {
	err := r.examineNamed(ctx)
	if err == nil {
		err = r.examineUnnamed(ctx)
	}
	if r.away != nil && Unreachable(err) { // the report already says that metadata is unavailable
		r.skip(item{what: itemComparison}, metadataUnavailable)
		return nil
	}
	if err == nil {
		r.tick(item{what: itemComparison})
	}
	return err
}

// examineNamed reads the rows again. It sorts the references to suspect chunks first, so that no range is held open
// while drives are read, and these are read in the order of the writes.
func (r *run) examineNamed(ctx context.Context) error {
	s := &r.scanned.Sums
	if r.newestMS <= s.NewestMS && slices.Equal(s.rows, s.frames) {
		return nil
	}
	for at, more := (topology.Pos{}), true; more; more = at != (topology.Pos{}) {
		if i := slices.IndexFunc(r.blind, func(b topology.Bounds) bool { return b.Start == at }); i >= 0 {
			at = r.blind[i].End
			continue
		}
		rg, err := r.cfg.Meta.Walk(ctx, at, r.collectSuspects)
		if err != nil {
			return err
		}
		if at = rg.Bounds.End; len(r.scratch.chunks.runs) == 0 {
			continue // memory has room for the next range
		}
		if err := r.examineCollected(ctx); err != nil {
			return err
		}
	}
	return r.examineCollected(ctx)
}

func (r *run) collectSuspects(it *rangestate.Item) error {
	for n := range references(it) {
		// A chunk that is newer than all of the first walk was written after the verification began.
		if id := storage.ChunkID(n.ref.Id); id.BirthMS() > r.newestMS || !r.scanned.Sums.suspect(storage.PGID(n.ref.Pg), id) {
			continue
		}
		if err := r.scratch.putNamed(n); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) examineCollected(ctx context.Context) error {
	pool, ctx := errgroup.WithContext(ctx)
	pool.SetLimit(r.parallel())
	start := func(c *chunk) {
		if c != nil {
			pool.Go(func() error { return r.chunk(ctx, c) })
		}
	}
	var c *chunk
	err := r.scratch.chunks.each(ctx, func(k, v []byte) error {
		if len(k) != len(storage.ChunkID{}) {
			return errShort
		}
		if id := storage.ChunkID(k); c == nil || c.id != id {
			start(c)
			c = &chunk{id: id}
		}
		n, err := parseNamed(v)
		c.rows = append(c.rows, n)
		return cmp.Or(err, ctx.Err())
	})
	if err == nil {
		start(c)
	}
	return cmp.Or(pool.Wait(), err, r.scratch.chunks.reset())
}

// readFrames fills in the frames that the drives now have of a chunk. With payloads, it verifies their checksums.
func (r *run) readFrames(ctx context.Context, pg storage.PGID, c *chunk, payloads bool) error {
	c.frames, c.owners = nil, map[[16]byte]storage.Owner{}
	for _, drive := range r.scanned.Holders[pg] {
		before := len(c.frames)
		_ = r.useDrive(ctx, drive, func(s storage.ShardStore) error { // the shards of a drive that fails count as unread
			c.frames = c.frames[:before]
			return c.readDrive(ctx, s, drive, pg, payloads)
		})
	}
	return ctx.Err()
}

func (c *chunk) readDrive(ctx context.Context, s storage.ShardStore, drive int, pg storage.PGID, payloads bool) error {
	var listed []storage.ShardInfo
	err := s.List(ctx, pg, c.id, func(i storage.ShardInfo) bool {
		if i.ID.Chunk == c.id {
			listed = append(listed, i)
		}
		return i.ID.Chunk == c.id
	})
	if err != nil {
		return err
	}
	for _, i := range listed {
		f := frame{id: i.ID, drive: drive, bytes: i.Bytes}
		h, err := s.Header(ctx, i.ID)
		if err == nil {
			f.owner, f.layout = ownerHash(&h.Owner), h.Layout
			if c.owners[f.owner] = h.Owner; payloads {
				err = readShard(ctx, s, i.ID, i.Bytes)
			}
		}
		switch {
		case errs.Is(err, errs.Gone) || errs.Is(err, errs.NotFound):
			continue
		case errs.Is(err, errs.Corrupt):
			f.bad = err.Error()
		case err != nil:
			return err
		}
		c.frames = append(c.frames, f)
	}
	return nil
}

// readShard verifies the checksums of a shard, on its own node if possible.
func readShard(ctx context.Context, s storage.ShardStore, id storage.ShardID, size int) error {
	if remote, ok := s.(storage.Remote); ok {
		if _, err := remote.Digest(ctx, id, size); !errs.Is(err, errs.NotImplemented) {
			return err
		}
	}
	buf := make([]byte, min(size, 1<<20))
	for off := 0; off < size; off += len(buf) {
		if err := s.ReadAt(ctx, id, off, buf[:min(len(buf), size-off)]); err != nil {
			return err
		}
	}
	return nil
}

// busyTries is how often a drive that is busy is asked, a second apart.
const busyTries = 30

// useDrive calls fn with a drive. After an error, the drive is reported and not used again, because each call could
// take as long as its timeout.
func (r *run) useDrive(ctx context.Context, drive int, fn func(storage.ShardStore) error) error {
	d := &r.cfg.Drives[drive]
	r.mu.Lock()
	err := r.failed[d.ID]
	r.mu.Unlock()
	if err != nil {
		return err
	}
	err = fn(d.Store)
	for try := 1; errs.Is(err, errs.Busy) && try < busyTries && retry.Sleep(ctx, time.Second); try++ {
		err = fn(d.Store)
	}
	if err != nil && ctx.Err() == nil {
		r.reportDrive(d.ID, err)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.failed[d.ID] = err
	}
	return err
}
