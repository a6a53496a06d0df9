package chunkio

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Remove notifies every drive that may have shards of the chunks, including the previous drives of moves in progress,
// that a committed delete has removed them. done reports whether every such drive has acknowledged this durably, except
// drives that are removed themselves. If done is false, the garbage stays, and Remove must be repeated. err is the
// reason why a drive that should have responded did not, or why a placement group is unknown. Drives that are recorded
// as down cause no error.
func (p *Plane) Remove(ctx context.Context, refs []*metapb.ChunkRef) (done bool, err error) {
	v := p.viewWith(ctx, refs...)
	byDrive, err := removals(v, refs)
	if err != nil {
		return false, err
	}
	for _, ref := range refs {
		if g := v.groups[storage.PGID(ref.Pg)]; g != nil && p.wake(ctx, g, background, canWrite) != nil {
			return false, errs.Wrap(errs.Timeout, "chunkio.remove", "", ctx.Err())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	type response struct {
		drive storage.DriveID
		err   error
	}
	responses := make(chan response, len(byDrive))
	for d, chunks := range byDrive {
		go func() {
			store := p.cfg.Store(d)
			if store == nil {
				responses <- response{d, errs.New(errs.DriveFailed, "chunkio.remove", d.Short(), "the drive is not reachable")}
				return
			}
			responses <- response{d, store.Remove(ctx, chunks)}
		}()
	}
	done = true
	for range byDrive {
		select {
		case a := <-responses:
			if a.err == nil {
				continue
			}
			done = false
			if v.topology.Drives[a.drive].State != topology.DriveDown {
				err = a.err
			}
		case <-ctx.Done():
			return false, errs.Wrap(errs.Timeout, "chunkio.remove", "", ctx.Err())
		}
	}
	return done && p.samePlacement(v, refs), err
}

// removals returns the chunks that each drive must remove.
func removals(v *view, refs []*metapb.ChunkRef) (map[storage.DriveID][]storage.ChunkRemoval, error) {
	byDrive := map[storage.DriveID][]storage.ChunkRemoval{}
	for _, ref := range refs {
		g := v.groups[storage.PGID(ref.Pg)]
		if v.removed(ref) {
			continue // no drive had any of its data
		}
		if g == nil || len(ref.Id) != len(storage.ChunkID{}) {
			return nil, errs.Newf(errs.Unavailable, "chunkio.remove", "", "placement group %d is not known here", ref.Pg)
		}
		removal := storage.ChunkRemoval{PG: g.pg.ID, Chunk: storage.ChunkID(ref.Id)}
		for _, d := range slices.Concat(g.pg.Drives, g.pg.Previous) {
			if d.IsZero() || v.topology.Drives[d].State == topology.DriveRemoved {
				continue
			}
			if of := byDrive[d]; len(of) == 0 || of[len(of)-1] != removal { // a drive may be in both lists
				byDrive[d] = append(of, removal)
			}
		}
	}
	return byDrive, nil
}

// samePlacement reports whether the chunks' groups still have the same drives. If not, a new drive may have copied a
// shard in the meantime.
func (p *Plane) samePlacement(v *view, refs []*metapb.ChunkRef) bool {
	now := p.view()
	if now == v {
		return true
	}
	for _, ref := range refs {
		a, b := v.groups[storage.PGID(ref.Pg)], now.groups[storage.PGID(ref.Pg)]
		if v.removed(ref) {
			continue
		}
		if b == nil || !slices.Equal(a.pg.Drives, b.pg.Drives) || !slices.Equal(a.pg.Previous, b.pg.Previous) {
			return false
		}
	}
	return true
}
