package controller

import (
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// DirtySlot is a shard position of a placement group whose drive lacks shards.
type DirtySlot struct {
	PG    storage.PGID
	Index int
	Drive storage.DriveID
	Since storage.Epoch // shards written at this epoch or later may be missing
	Epoch storage.Epoch // of the placement group now; to be handed to ClearDirty
}

// Dirty are the slots that can be worked on: their drive is active, and every
// active drive of the placement group that is on this node has persisted its epoch, so what they list is complete.
// In order of placement group and index.
func (ld *localDrives) Dirty() []DirtySlot {
	t := ld.view.Topology()
	epochs := map[storage.DriveID]map[storage.PGID]storage.Epoch{}
	ld.mu.Lock()
	for _, s := range ld.slots {
		if s.drv != nil {
			epochs[s.id] = s.epochs
		}
	}
	ld.mu.Unlock()
	var out []DirtySlot
	for _, pg := range t.PGs {
		known := true
		for _, id := range pg.Drives {
			if d := t.Drives[id]; d.State == topology.DriveActive && d.Node == ld.cfg.Node && epochs[id][pg.ID] < pg.Epoch {
				known = false
			}
		}
		for i, since := range pg.DirtySince {
			if since != 0 && known && t.Drives[pg.Drives[i]].State == topology.DriveActive {
				out = append(out, DirtySlot{PG: pg.ID, Index: i, Drive: pg.Drives[i], Since: since, Epoch: pg.Epoch})
			}
		}
	}
	slices.SortFunc(out, func(a, b DirtySlot) int {
		if a.PG != b.PG {
			return int(int64(a.PG) - int64(b.PG))
		}
		return a.Index - b.Index
	})
	return out
}
