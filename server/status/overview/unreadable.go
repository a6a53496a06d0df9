package overview

import (
	"context"
	"slices"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/topology"
)

// The states of drives do not suffice to say whether objects can be read. A drive that is up may have missed their
// shards, and a group whose drives are down may be empty. The sizes of the groups on the drives show both.

type groupSizes = map[storage.DriveID]map[storage.PGID]int64

// unreadableGroups returns the groups that lack shards for a read in two scans in a row. In a single one, a write in
// progress looks the same.
func (w *MoveTracker) unreadableGroups(t *topology.Topology, pgs []topology.PG, sizes groupSizes) (ids []storage.PGID) {
	before := w.short
	w.short = map[storage.PGID]bool{}
	for _, pg := range pgs {
		if w.short[pg.ID] = lacksShardsToRead(t, pg, sizes); w.short[pg.ID] && before[pg.ID] {
			ids = append(ids, pg.ID)
		}
	}
	return ids
}

// lacksShardsToRead reports whether a group would have enough drives up, if some of them had not missed its shards.
func lacksShardsToRead(t *topology.Topology, pg topology.PG, sizes groupSizes) bool {
	down, spare := downPositions(t, pg), int(pg.Scheme.M)
	if down == 0 || down > spare {
		return false
	}
	var whole int64
	for _, id := range pg.Drives {
		whole = max(whole, sizes[id][pg.ID])
	}
	behind := map[storage.Epoch]int{} // drives that went down together lack the same chunks
	for i, id := range pg.Drives {
		own, responds := sizes[id]
		if since := pg.DirtySince[i]; since != 0 && responds && own[pg.ID]+sizes[pg.Previous[i]][pg.ID] < whole {
			if behind[since]++; down+behind[since] > spare {
				return true
			}
		}
	}
	return false
}

// downPositions returns the number of a group's positions that wait for the return of a drive.
func downPositions(t *topology.Topology, pg topology.PG) (n int) {
	for i, id := range pg.Drives {
		if t.Drives[id].State == topology.DriveDown && !plan.IsUp(t, pg.Previous[i]) {
			n++
		}
	}
	return n
}

// findEmptyGroups runs on every node, because only the others can remember what a failed node had.
func (w *MoveTracker) findEmptyGroups(ctx context.Context, t *topology.Topology) {
	if len(t.Nodes) < 2 {
		return
	}
	if w.outgrown.version != t.Version {
		w.outgrown.version, w.outgrown.ids = t.Version, slices.DeleteFunc(plan.NeedReencoding(t), func(id storage.PGID) bool {
			drives := t.PGs[id].Drives
			return slices.ContainsFunc(drives, func(d storage.DriveID) bool { return t.Drives[d].Node != t.Drives[drives[0]].Node })
		})
	}
	drives := map[storage.DriveID]bool{}
	for _, id := range w.outgrown.ids {
		for _, d := range t.PGs[id].Drives {
			drives[d] = true
		}
	}
	sizes, before, empty := w.sizes(ctx, t, drives), w.SeenEmpty(), map[storage.PGID]bool{}
	for _, id := range w.outgrown.ids {
		empty[id] = !slices.ContainsFunc(t.PGs[id].Drives, func(d storage.DriveID) bool {
			own, responds := sizes[d]
			return own[id] > 0 || !responds && !before[id]
		})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.empty = empty
}

// SeenEmpty returns the outgrown groups on a single node that had no shard when their drives last responded. Every
// cluster begins with such groups. The caller must not change the result.
func (w *MoveTracker) SeenEmpty() map[storage.PGID]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.empty
}
