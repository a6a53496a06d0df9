package drive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
)

// scratch contains temporary data of a read.
type scratch struct {
	key []byte
	buf []byte // a block of which the caller needs only a part

	mode readMode
}

type readMode int

const (
	verified   readMode = iota
	fromMedium          // verified, and not from a cache
	unverified
	once // verified, and then removed from the cache
)

// errMoved means that the location of the shard has changed and must be looked up again.
var errMoved = errors.New("drive: the shard was moved")

// ReadAt implements storage.ShardStore. It does one lookup, one pread of all whole blocks directly into p, and one
// pread for each partial block at the ends.
func (d *Drive) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	return d.readForClient(ctx, id, off, p, verified)
}

func (d *Drive) readForClient(ctx context.Context, id storage.ShardID, off int, p []byte, mode readMode) error {
	if err := d.awaitWake(ctx); err != nil {
		return err
	}
	d.counters.calls.Add(1)
	d.readAhead(ctx, id, 2)
	return d.read(&id, off, p, mode)
}

var _ storage.MediumReader = (*Drive)(nil)

// ReadMedium implements storage.MediumReader.
func (d *Drive) ReadMedium(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if err := d.awaitWake(ctx); err != nil {
		return err
	}
	return d.read(&id, off, p, fromMedium)
}

var _ storage.UnverifiedReader = (*Drive)(nil)

// ReadUnverified implements storage.UnverifiedReader.
func (d *Drive) ReadUnverified(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	return d.readForClient(ctx, id, off, p, unverified)
}

func (d *Drive) read(id *storage.ShardID, off int, p []byte, mode readMode) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	s := d.scratch.Get().(*scratch)
	s.key, s.mode = appendShardKey(s.key[:0], id), mode
	err := d.readOnce(s, id, off, p)
	for tries := 0; err == errMoved && tries < 10; tries++ {
		err = d.readOnce(s, id, off, p)
	}
	d.scratch.Put(s)
	return err
}

func (d *Drive) readOnce(s *scratch, id *storage.ShardID, off int, p []byte) error {
	const op = "drive.read"
	v, closeRow, ok, err := d.index.get(s.key)
	if err != nil {
		return d.readFailed(op, err)
	}
	if !ok {
		return d.notFound(op, id)
	}
	defer closeRow()
	at, sums, err := parseShardRow(v)
	if err != nil {
		return d.readFailed(op, err)
	}
	if off < 0 || off+len(p) > int(at.payload) {
		return errs.Newf(errs.InvalidArgument, op, id.String(), "bytes %d to %d of a shard of %d", off, off+len(p), at.payload)
	}
	e, err := d.extents.acquire(at.extent)
	if err != nil || e == nil {
		return d.unreadable(s, id, at, err)
	}
	defer d.extents.release(e)
	bad := -1
	if len(p) == 0 {
		err = checkInFile(e.file, at)
	} else {
		bad, err = readBlocks(s, e.file, at, sums, off, p)
	}
	if errors.Is(err, io.EOF) {
		e.truncated.Store(true)
	}
	if err != nil {
		return d.unreadable(s, id, at, err)
	} else if bad >= 0 {
		return d.damaged(s, id, at, fmt.Errorf("block %d does not match its checksum", bad))
	}
	return nil
}

// payloadOff returns where the payload begins in the extent.
func (l location) payloadOff() int64 { return int64(l.off) + int64(l.header) }

// checkInFile returns io.EOF if f ends before a shard does. It reads nothing from the medium.
func checkInFile(f vfsx.File, at location) error {
	id, err := f.ID()
	if err == nil && id.Bytes < at.payloadOff()+int64(at.payload) {
		return io.EOF
	}
	return err
}

// readBlocks fills p with the bytes of the payload that start at off. Unless the mode is unverified, it verifies every
// block that contains some of them. It returns the first block that does not match its checksum, or -1.
func readBlocks(s *scratch, f vfsx.File, at location, sums []byte, off int, p []byte) (bad int, err error) {
	payload := int(at.payload)
	for len(p) > 0 {
		first := off / storage.BlockBytes
		begin := first * storage.BlockBytes
		blocks, n := p, len(p)
		if off+n != payload && s.mode != unverified {
			n -= n % storage.BlockBytes // the partial last block is read in the next iteration
		}
		whole := off == begin && n > 0
		if whole {
			blocks = p[:n]
		} else {
			if s.buf == nil {
				s.buf = make([]byte, storage.BlockBytes)
			}
			blocks = s.buf[:min(payload-begin, storage.BlockBytes)]
		}
		from := at.payloadOff() + int64(begin)
		if s.mode == fromMedium {
			f.Forget(from, int64(len(blocks)))
		}
		if s.mode == fromMedium || s.mode == once {
			defer f.Forget(from, int64(len(blocks))) // keep only hot data in the cache, not data that was merely checked
		}
		if got, err := f.ReadAt(blocks, from); err != nil && got < len(blocks) {
			return -1, err
		}
		if s.mode != unverified {
			if bad := extent.Verify(sums, first, blocks); bad >= 0 {
				return bad, nil
			}
		}
		if !whole {
			n = copy(p, blocks[off-begin:])
		}
		p, off = p[n:], off+n
	}
	return -1, nil
}

// notFound returns Gone or NotFound.
func (d *Drive) notFound(op string, id *storage.ShardID) error {
	_, removed, err := d.index.number(appendChunkKey(nil, rowTombstone, id.PG, &id.Chunk))
	if err != nil {
		return d.readFailed(op, err)
	}
	if removed {
		return errs.New(errs.Gone, op, id.String(), "the chunk was removed")
	}
	return errs.New(errs.NotFound, op, id.String(), "")
}

// unreadable classifies an I/O error of a read. It returns errMoved if the location of the shard has changed or the
// shard no longer exists, and Busy or Unavailable if the error does not concern the shard itself. Otherwise it does the
// same as damaged. A nil cause means that the extent is unknown.
func (d *Drive) unreadable(s *scratch, id *storage.ShardID, at location, cause error) error {
	if cause == nil {
		cause = fmt.Errorf("the extent is missing: %w", os.ErrNotExist)
	}
	return d.failedRead(s, id, at, cause, lossKind(cause))
}

// damaged is like unreadable, for data that was read but differs from what was written.
func (d *Drive) damaged(s *scratch, id *storage.ShardID, at location, cause error) error {
	return d.failedRead(s, id, at, cause, errs.Corrupt)
}

// lossKind classifies an I/O error: Corrupt if the bytes are lost, Busy if there was no file descriptor or memory to
// read them, Unavailable if nothing is known.
func lossKind(err error) errs.Kind {
	switch {
	case vfsx.IsLoss(err):
		return errs.Corrupt
	case vfsx.IsShortage(err):
		return errs.Busy
	}
	return errs.Unavailable
}

// failedRead returns the error for a read that got no data or wrong data. The drive remembers shards that are Corrupt,
// so that an append repairs them.
func (d *Drive) failedRead(s *scratch, id *storage.ShardID, at location, cause error, kind errs.Kind) error {
	now, ok, err := d.index.location(s.key)
	if err != nil {
		return d.readFailed("drive.read", err)
	}
	if !ok || now != at {
		return errMoved
	}
	if !errors.Is(cause, io.EOF) && !errors.Is(cause, os.ErrNotExist) {
		// An I/O error of a drive that no longer exists does not concern the shard.
		if err := d.Check(); err != nil {
			return err
		}
	}
	detail := fmt.Sprintf("can't be read now from %s", d.extentPath(at.extent))
	if kind == errs.Corrupt {
		d.bad.add(*id, at.place)
		detail = fmt.Sprintf("damaged at %d of %s", at.off, d.extentPath(at.extent))
	}
	return &errs.Error{Kind: kind, Op: "drive.read", Subject: id.String(), Detail: detail, Err: cause}
}

// listPage is the number of shards that List reads at a time.
const listPage = 512

// List implements storage.ShardStore.
func (d *Drive) List(ctx context.Context, pg storage.PGID, from storage.ChunkID, fn func(storage.ShardInfo) bool) error {
	if err := d.awaitWake(ctx); err != nil {
		return err
	}
	lower := appendChunkKey(nil, rowShard, pg, &from)
	upper := rowEnd(rowShard)
	if pg+1 != 0 {
		upper = numberKey(rowShard, uint32(pg+1))
	}
	page := make([]storage.ShardInfo, 0, listPage)
	for {
		if err := ctx.Err(); err != nil {
			return d.ctxError(ctx)
		}
		if err := d.listPage(lower, upper, &page); err != nil {
			return err
		}
		for _, info := range page {
			if !fn(info) {
				return nil
			}
		}
		if len(page) < listPage {
			return nil
		}
		lower = append(appendShardKey(nil, &page[len(page)-1].ID), 0) // the first key after the last one
	}
}

func (d *Drive) listPage(lower, upper []byte, page *[]storage.ShardInfo) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	*page = (*page)[:0]
	err := d.index.each(lower, upper, func(k, v []byte) (bool, error) {
		id, err := parseShardKey(k)
		if err != nil {
			return false, err
		}
		l, _, err := parseShardRow(v)
		*page = append(*page, storage.ShardInfo{ID: id, Bytes: int(l.payload)})
		return len(*page) < listPage, err
	})
	if err != nil {
		return d.readFailed("drive.list", err)
	}
	return nil
}

// badShardsMax limits the number of remembered damaged shards. The next read detects any others again.
const badShardsMax = 64 << 10

// badShards contains the shards whose last read failed, and their locations.
type badShards struct {
	mu     sync.Mutex
	places map[storage.ShardID]place
}

func (b *badShards) add(id storage.ShardID, p place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.places == nil {
		b.places = map[storage.ShardID]place{}
	}
	if len(b.places) < badShardsMax {
		b.places[id] = p
	}
}

func (b *badShards) has(id storage.ShardID, p place) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	at, ok := b.places[id]
	return ok && at == p
}

func (b *badShards) forget(id storage.ShardID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.places, id)
}

func (b *badShards) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.places)
}
