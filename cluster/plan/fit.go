package plan

import (
	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/placement"
)

// easyFillMax is the share of the usable space that the stored data may take after a change that no operator has asked
// for.
const easyFillMax = 0.8

// FitsEasily reports whether the stored data would fit with other levels, and leave space for clients. It returns false
// if the load lacks a drive.
func FitsEasily(t *cluster.Topology, next cluster.Protection, load placement.Load) bool {
	drives := Homes(t)
	space := map[storage.DriveID]int64{} // what cairn could use: other programs may share a file system
	for _, d := range drives {
		sizes, counted := load.Sizes[d.ID]
		if !counted {
			return false
		}
		space[d.ID] = load.Spaces[d.ID].ForClients()
		for _, bytes := range sizes {
			space[d.ID] += bytes
		}
	}
	need := load.ObjectBytes(t)
	now, err := placement.PlanFor(t.Protection, storage.Standard, drives, false)
	if copies, err2 := placement.PlanFor(next, storage.Standard, drives, true); err == nil && err2 == nil && now.Scheme.K > 1 {
		// Groups of copies may then hold only small objects, which stay copies. Counting each copy is a safe estimate.
		onlyCopies := *t
		onlyCopies.PGs = map[storage.PGID]cluster.PG{}
		for id, pg := range t.PGs {
			if pg.Scheme.K == 1 {
				onlyCopies.PGs[id] = pg
			}
		}
		need += load.ObjectBytes(&onlyCopies) * int64(copies.Scheme.M)
	}
	return float64(need) <= easyFillMax*float64(placement.UsableBytes(placement.Capacity(next, storage.Standard, drives, space)))
}
