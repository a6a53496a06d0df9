package repair

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// shardsInPlace returns the shards of a chunk that are where the group's readers look for them.
func (c *chunk) shardsInPlace(pg *topology.PG) *chunk {
	return &chunk{id: c.id, shards: slices.DeleteFunc(slices.Clone(c.shards), func(sh shard) bool {
		i := int(sh.index)
		return i >= len(pg.Drives) || sh.src.drive != pg.Drives[i] && sh.src.drive != pg.Previous[i]
	})}
}

// gather makes a chunk readable whose shards have moved to other drives than the restored table names. It leaves a
// readable chunk to the other workers, which rebuild the missing shards.
func (r *Relink) gather(ctx context.Context, c *chunk, ref *metapb.ChunkRef) error {
	stripes, k := stripesOf(ref), int(ref.K)
	x := examiner{topology: r.cfg.Cluster.Topology(), cluster: r.cfg.Cluster}
	pg, ok := x.topology.PGs[storage.PGID(ref.Pg)]
	if !ok || c.shardsInPlace(&pg).enough(stripes, k) || !c.enough(stripes, k) {
		return nil
	}
	// Resync skips a chunk with a tombstone. So its position would be taken from it again, in every round.
	if removed, err := x.removed(ctx, &pg, c.id); removed || err != nil {
		return err
	}
	for _, sh := range c.shards {
		t := r.cfg.Cluster.Topology()
		pg, i := t.PGs[pg.ID], int(sh.index)
		if i >= len(pg.Drives) || int(sh.stripe) >= stripes || c.shardsInPlace(&pg).found(stripes, nil)[sh.stripe]&(1<<i) != 0 {
			continue
		}
		if drive, previous, ok := positionOn(t, &pg, i, sh.src.drive); ok {
			if err := r.cfg.Meta.Move(ctx, &pg, i, drive, previous); err != nil {
				return err
			}
		} else if store := r.cfg.Cluster.Store(pg.Drives[i]); store != nil && active(t, pg.Drives[i]) {
			id := storage.ShardID{PG: pg.ID, Chunk: c.id, Stripe: sh.stripe, Index: sh.index}
			if err := copyShard(ctx, sh.src.store, store, id, sh.bytes, pg.Epoch); err != nil {
				return err
			}
			sh.src = &source{drive: pg.Drives[i], store: store}
			c.shards = append(c.shards, sh)
		} else {
			continue // the search is repeated when that drive returns or is replaced
		}
		r.count(func(s *RelinkStats) { s.Moved++ })
	}
	return nil
}

// positionOn returns the current and the previous drive with which readers of position i also find the shards on
// holder. ok is false if that would hide the shards of another active drive.
func positionOn(t *topology.Topology, pg *topology.PG, i int, holder storage.DriveID) (drive, previous storage.DriveID, ok bool) {
	now, before := pg.Drives[i], pg.Previous[i]
	fits := !slices.Contains(pg.Drives, holder) && !t.Drives[holder].Leaving && !t.Nodes[t.Drives[holder].Node].Leaving && t.Drives[holder].Zone == t.Drives[now].Zone
	switch {
	case active(t, before):
		return holder, before, fits && !active(t, now)
	case !fits:
		return now, holder, true
	case t.Drives[now].State == topology.DriveRemoved:
		return holder, storage.DriveID{}, true
	}
	return holder, now, true
}
