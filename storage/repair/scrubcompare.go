package repair

import (
	"context"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/topology"
)

// compareGroups compares the lists of all drives in the placement groups for which this drive is responsible.
func (d *driveScrub) compareGroups(ctx context.Context) error {
	for _, id := range d.groups() {
		if id > d.pos.PG {
			d.pos.PG, d.pos.Chunk = id, storage.ChunkID{}
		}
		for id == d.pos.PG {
			if err := d.comparePage(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// responsibleDrive returns the drive whose scrub compares a group. Otherwise, the drives and the ranges would get k+m
// times as many queries. The choice rotates, so that it is not always in the same zone.
func responsibleDrive(t *topology.Topology, pg *topology.PG) storage.DriveID {
	first := int(pg.ID) % max(1, len(pg.Drives))
	for _, id := range slices.Concat(pg.Drives[first:], pg.Drives[:first], pg.Previous) {
		if active(t, id) {
			return id
		}
	}
	return storage.DriveID{}
}

const (
	comparePageMax = 500 // entries of each drive's list in memory
	compareBatch   = 16  // chunks between two rests; each may need a seek
)

func (d *driveScrub) comparePage(ctx context.Context) error {
	t, began := d.cfg.Cluster.Topology(), time.Now()
	pg := t.PGs[d.pos.PG]
	if responsibleDrive(t, &pg) != d.drive {
		d.pos.PG, d.pos.Chunk = d.pos.PG+1, storage.ChunkID{}
		return nil
	}
	srcs := sources(t, &pg, d.cfg.Cluster)
	if i := slices.IndexFunc(srcs, func(s *source) bool { return s.drive == d.drive }); i > 0 {
		srcs[0], srcs[i] = srcs[i], srcs[0] // headers come from the first one, and count against this drive's share
	}
	chunks, next, last, err := page(ctx, pg.ID, srcs, d.pos.Chunk, min(d.cfg.PageMax, comparePageMax))
	if err != nil {
		return err
	}
	var total int64
	for batch := range slices.Chunk(slices.DeleteFunc(chunks, d.isNew), compareBatch) {
		var cost int64
		for i := range batch {
			d.note(ctx, scrubKey{pg: pg.ID, chunk: batch[i].id}, d.check(ctx, &pg, srcs, &batch[i]))
			cost += int64(len(batch[i].shards)) * scrubShardCost
		}
		d.add(func(st *ScrubStats) { st.Chunks += int64(len(batch)) })
		if err := d.rest(ctx, began, cost); err != nil {
			return err
		}
		began, total = time.Now(), total+cost
	}
	if d.pos.Chunk = d.skipNew(next); last {
		d.pos.PG, d.pos.Chunk = pg.ID+1, storage.ChunkID{}
	}
	d.cursor.Advance(ctx, d.pos, total)
	return nil
}

// check rebuilds the missing shards of a chunk, or removes it if it is an orphan. Unless ctx has ended, an error
// concerns only this chunk.
func (d *driveScrub) check(ctx context.Context, pg *topology.PG, srcs []*source, c *chunk) error {
	missing := d.missing(pg, srcs, c, c.stripes())
	old := d.cfg.Now().UnixMilli()-c.id.BirthMS() > storage.OrphanAge.Milliseconds()
	if missing == 0 && !old {
		return nil
	}
	h, err := c.header(ctx, pg.ID, nil)
	if err != nil {
		return err
	}
	if missing != 0 {
		ref, err := d.cfg.Refers.Ref(ctx, h.Owner, c.id)
		if err != nil {
			return err
		}
		if ref != nil {
			missing = d.missing(pg, srcs, c, stripesOf(ref))
			n := int64(len(indexesOf(missing)))
			d.add(func(st *ScrubStats) { st.MissingShards += n })
			d.count(countBad, n)
			return d.heal(ctx, h.Owner, ref, missing)
		}
	}
	if !old {
		return nil
	}
	refers, timeMS, err := d.cfg.Refers.Refers(ctx, h.Owner, c.id)
	if err != nil || refers {
		return err
	}
	removed, err := orphans{d.cfg.Plane, d.cfg.Complete, d.cfg.Logger}.remove(ctx, pg, srcs, c, &h, timeMS)
	if removed {
		d.add(func(st *ScrubStats) { st.OrphansRemoved++ })
	}
	return err
}

// missing returns the slots that are not dirty and whose drive is reachable, but does not list the slot's shard for all
// these stripes. It returns none for a chunk that may still be in the process of being written.
func (s *Scrub) missing(pg *topology.PG, srcs []*source, c *chunk, stripes int) (bits uint64) {
	if s.cfg.Now().UnixMilli()-c.id.BirthMS() <= writeTimeMax.Milliseconds() {
		return 0
	}
	for i, drive := range pg.Drives {
		listed := slices.ContainsFunc(srcs, func(x *source) bool { return x.drive == drive && x.err == nil })
		if !listed || isDirty(pg, i) {
			continue // Resync handles dirty slots
		}
		for _, have := range c.found(stripes, &drive) {
			if have&(1<<i) == 0 {
				bits |= 1 << i
			}
		}
	}
	return bits
}

func isDirty(pg *topology.PG, i int) bool { return i < len(pg.DirtySince) && pg.DirtySince[i] != 0 }
