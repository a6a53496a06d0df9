package repair

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// lookup asks a drive for one shard.
type lookup struct {
	id     storage.ShardID
	chunk  int  // index in the batch
	header bool // read the header from the disk, instead of only asking the index
}

// lookupBatch is the number of lookups that a drive gets at the same time, before it rests.
const lookupBatch = 16

// suspects returns the chunks for which the drives do not readily confirm k shards and a header. It asks all drives in
// parallel.
func (c *Census) suspects(ctx context.Context, cursor *walker.Cursor[censusPosition], chunks []NamedChunk) (out []NamedChunk) {
	confirmed := make([]atomic.Uint32, len(chunks))
	var drives sync.WaitGroup
	for drive, lookups := range planLookups(c.cfg.Cluster.Topology(), chunks) {
		store := c.cfg.Cluster.Store(drive)
		if store == nil {
			continue
		}
		drives.Go(func() {
			// The parts take turns, or each of them would take a share of this drive.
			unlock, err := c.turns.LockContext(ctx, drive)
			if err != nil {
				return
			}
			defer unlock()
			for batch := range slices.Chunk(lookups, lookupBatch) {
				began := time.Now()
				var calls sync.WaitGroup
				for _, p := range batch {
					calls.Go(func() {
						if p.finds(ctx, store, chunks[p.chunk].Owner) {
							confirmed[p.chunk].Add(1)
						}
					})
				}
				if calls.Wait(); cursor.Rest(ctx, began) != nil {
					return
				}
			}
		})
	}
	drives.Wait()
	for i, n := range chunks {
		if confirmed[i].Load() <= n.Ref.K {
			out = append(out, n)
		}
	}
	return out
}

// planLookups chooses the first k shards of each chunk that should exist, and the header on the drive with the fewest
// seeks so far. It sorts them as the drives' indexes do.
func planLookups(t *topology.Topology, chunks []NamedChunk) map[storage.DriveID][]lookup {
	lookups, headers := map[storage.DriveID][]lookup{}, map[storage.DriveID]int{}
	for at, n := range chunks {
		pg := t.PGs[storage.PGID(n.Ref.Pg)]
		var indexes []int
		for i, drive := range pg.Drives {
			if i < int(n.Ref.K+n.Ref.M) && n.Ref.Missing&(1<<i) == 0 && active(t, drive) && !isDirty(&pg, i) {
				indexes = append(indexes, i)
			}
		}
		if len(indexes) < max(1, int(n.Ref.K)) {
			continue
		}
		idlest := slices.MinFunc(indexes, func(a, b int) int { return headers[pg.Drives[a]] - headers[pg.Drives[b]] })
		headers[pg.Drives[idlest]]++
		for nth, i := range append(indexes[:n.Ref.K], idlest) {
			id := storage.ShardID{PG: pg.ID, Chunk: storage.ChunkID(n.Ref.Id), Index: uint8(i)}
			lookups[pg.Drives[i]] = append(lookups[pg.Drives[i]], lookup{id, at, nth == int(n.Ref.K)})
		}
	}
	for _, list := range lookups {
		slices.SortFunc(list, func(a, b lookup) int {
			return cmp.Or(cmp.Compare(a.id.PG, b.id.PG), bytes.Compare(a.id.Chunk[:], b.id.Chunk[:]))
		})
	}
	return lookups
}

func (p lookup) finds(ctx context.Context, store storage.ShardStore, owner storage.Owner) bool {
	if !p.header {
		return probe(ctx, store, p.id) == nil
	}
	h, err := headerOf(ctx, store, p.id)
	return err == nil && h.Owner == owner
}
