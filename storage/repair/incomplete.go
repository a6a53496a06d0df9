package repair

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// incompleteConcurrency is the number of chunks that FindIncomplete checks at the same time.
const incompleteConcurrency = 16

// FindIncomplete asks the drives for the shards of every chunk that a row names. It calls found, never concurrently,
// for each chunk that cannot be read now or cannot be repaired. It reads only headers, unless deep returns true for the
// owner. The chunks of one version or upload are reported one after the other.
func FindIncomplete(
	ctx context.Context, named Named, cluster Cluster, refers Referrer, deep func(storage.Owner) bool, found func(c *NamedChunk, why string),
) error {
	for at := (Cursor{}); ; {
		chunks, next, err := named.Named(ctx, at)
		if err != nil {
			return err
		}
		var mu sync.Mutex
		lacks := map[int]string{}
		var checks errgroup.Group
		checks.SetLimit(incompleteConcurrency)
		for i, c := range chunks {
			checks.Go(func() error {
				x := examiner{topology: cluster.Topology(), cluster: cluster, deep: deep(c.Owner)}
				why, err := x.whyIncomplete(ctx, c.Owner, c.Ref)
				if err != nil || why == "" {
					return err
				}
				if ref, err := refers.Ref(ctx, c.Owner, storage.ChunkID(c.Ref.Id)); err != nil || ref == nil {
					return err // the chunk was removed or rewritten since its row was read
				}
				mu.Lock()
				defer mu.Unlock()
				lacks[i] = why
				return nil
			})
		}
		if err := checks.Wait(); err != nil {
			return err
		}
		for i := range chunks {
			if why := lacks[i]; why != "" {
				found(&chunks[i], why)
			}
		}
		if at = next; at == (Cursor{}) {
			return nil
		}
	}
}

// whyIncomplete returns why a chunk cannot be read now or cannot be repaired, or "" if it can. Shards on drives that
// are down do not count. An error means that the result depends on an active drive that did not respond.
func (x *examiner) whyIncomplete(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) (why string, err error) {
	pg, ok := x.topology.PGs[storage.PGID(ref.Pg)]
	n := int(ref.K + ref.M)
	if !ok || n > len(pg.Drives) {
		return fmt.Sprintf("placement group %d no longer exists", ref.Pg), nil
	}
	if removed, err := x.removed(ctx, &pg, storage.ChunkID(ref.Id)); err != nil {
		return "", err
	} else if removed {
		return "drives have deleted its data, so the remaining shards cannot be repaired", nil
	}
	for stripe := range stripesOf(ref) {
		intact := 0
		var unsure error
		for i := 0; i < n && intact < int(ref.K); i++ {
			switch h, err := x.shard(ctx, owner, ref, &pg, stripe, i); {
			case h == good:
				intact++
			case h == silent && active(x.topology, pg.Drives[i]) && (pg.Previous[i].IsZero() || active(x.topology, pg.Previous[i])):
				unsure = err
			}
		}
		if intact < int(ref.K) {
			return fmt.Sprintf("%d of the %d shards that a read needs are available", intact, ref.K), unsure
		}
	}
	return "", nil
}

// removed reports whether an active drive of the group has a tombstone for the chunk. Such a drive rejects its shards.
func (x *examiner) removed(ctx context.Context, pg *topology.PG, chunk storage.ChunkID) (bool, error) {
	for _, src := range sources(x.topology, pg, x.cluster) {
		switch _, err := headerOf(ctx, src.store, storage.ShardID{PG: pg.ID, Chunk: chunk}); {
		case errs.Is(err, errs.Gone):
			return true, nil
		case err != nil && !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.Corrupt):
			return false, err
		}
	}
	return false, nil
}
