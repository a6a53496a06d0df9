package drive

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"

	"github.com/cockroachdb/pebble/v2"
)

const (
	countRowsMax = 64 << 10        // shards counted per step: about 50 ms
	sizesWait    = 2 * time.Second // how long a call of Sizes waits for the count
)

// sizes contains the bytes that each placement group uses, and the checksums of its list. They are counted once after a
// start, at the first request, and then kept up to date by the writer. The count uses a snapshot of the rows, taken
// between two batches, and the writer adds the changes of every later batch.
type sizes struct {
	known chan struct{} // closed when the count is complete
	mu    struct {
		sync.Mutex
		byPG map[storage.PGID]int64 // nil if there was no request yet
		sums storage.ListSumTable   // likewise
	}
}

func (s *sizes) add(pg storage.PGID, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.byPG == nil {
		return
	}
	if now := s.mu.byPG[pg] + bytes; now != 0 {
		s.mu.byPG[pg] = now
	} else {
		delete(s.mu.byPG, pg)
	}
}

func (s *sizes) addToSums(id *storage.ShardID, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.sums != nil {
		s.mu.sums.Add(id, n)
	}
}

// ListSums implements storage.ShardStore.
func (d *Drive) ListSums(ctx context.Context, pg storage.PGID, index uint8) (storage.ListSums, error) {
	if _, err := d.Sizes(ctx); err != nil {
		return nil, err
	}
	if err := d.checkExtentsExist(); err != nil {
		return nil, err
	}
	d.sizes.mu.Lock()
	defer d.sizes.mu.Unlock()
	return d.sizes.mu.sums.Of(pg, index), nil
}

// checkExtentsExist fails if the index has outlived a file with shards, or is known to have outlived its end.
func (d *Drive) checkExtentsExist() error {
	all := d.extents.all()
	names, err := d.fs.List(filepath.Dir(d.extentPath(0)))
	if err != nil {
		return errs.Wrap(errs.Unavailable, "drive.listsums", d.dir, err)
	}
	slices.Sort(names)
	for _, e := range all {
		path := d.extentPath(e.number)
		if _, found := slices.BinarySearch(names, filepath.Base(path)); !found && e.liveFrames.Load() > 0 {
			return errs.New(errs.Corrupt, "drive.listsums", path, "the extent is missing")
		}
		if e.truncated.Load() && e.liveFrames.Load() > 0 {
			return errs.New(errs.Corrupt, "drive.listsums", path, "the extent is truncated")
		}
	}
	return nil
}

// Sizes implements storage.ShardStore. It returns the bytes of live frames, without groups that have no data on the drive.
// The first call after a start makes the keeper read the index, which takes minutes with 100 million shards. Until that
// is done, calls return Busy after a short wait. Later calls only copy a map.
func (d *Drive) Sizes(ctx context.Context) (map[storage.PGID]int64, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	d.gate.Leave()
	select {
	case <-d.sizes.known:
	default:
		if err := d.awaitSizes(ctx); err != nil {
			return nil, err
		}
	}
	d.sizes.mu.Lock()
	defer d.sizes.mu.Unlock()
	return maps.Clone(d.sizes.mu.byPG), nil
}

func (d *Drive) awaitSizes(ctx context.Context) error {
	if d.Resting() {
		d.BeginWake(storage.WakeBackground)
	}
	d.keeper.pokeCount()
	late := time.NewTimer(sizesWait)
	defer late.Stop()
	select {
	case <-d.sizes.known:
		return nil
	case <-ctx.Done():
		return d.ctxError(ctx)
	case <-d.failed:
		return d.Failed()
	case <-late.C:
		return errs.New(errs.Busy, "drive.sizes", d.dir, "the drive's data is still being counted; ask again in a minute")
	}
}

// counting is the progress of the keeper in counting a snapshot of the index.
type counting struct {
	snapshot *pebble.Snapshot // nil if the count has not begun or is done
	next     []byte           // key from which to continue
	byPG     map[storage.PGID]int64
}

func (c *counting) close() {
	if c.snapshot != nil {
		_ = c.snapshot.Close()
	}
	*c = counting{}
}

// pokeCount makes the keeper begin or continue the count.
func (k *keeper) pokeCount() { k.set(&k.due.count, 0) }

// count does one step of the count. After each step, it pauses for four times as long as the step took.
func (k *keeper) count() error {
	c, s := &k.counting, &k.d.sizes
	select {
	case <-s.known:
		return nil
	default:
	}
	if c.snapshot == nil {
		err := k.job(func() error {
			*c = counting{snapshot: k.d.index.db.NewSnapshot(), next: []byte{rowShard}, byPG: map[storage.PGID]int64{}}
			s.mu.Lock()
			defer s.mu.Unlock()
			s.mu.byPG, s.mu.sums = map[storage.PGID]int64{}, storage.ListSumTable{}
			return nil
		})
		if err != nil {
			return err
		}
	}
	began, rows := time.Now(), 0
	err := eachOf(c.snapshot, c.next, rowEnd(rowShard), func(key, v []byte) (bool, error) {
		id, err := parseShardKey(key)
		if err != nil {
			return false, err
		}
		s.addToSums(&id, 1)
		l, _, err := parseShardRow(v)
		c.byPG[id.PG] += l.frameBytes()
		if rows++; rows == countRowsMax {
			c.next = append(slices.Clone(key), 0)
		}
		return rows < countRowsMax, err
	})
	if err != nil {
		c.close() // some rows were already counted: start over
		return k.d.readFailed("drive.sizes", err)
	}
	if rows == countRowsMax {
		k.set(&k.due.count, 4*time.Since(began))
		return nil
	}
	for pg, bytes := range c.byPG {
		s.add(pg, bytes)
	}
	c.close()
	close(s.known)
	return nil
}
