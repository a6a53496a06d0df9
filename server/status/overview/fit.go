package overview

import (
	"fmt"
	"math"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// fillMax is the share of the usable space that the stored data may take after a change. The rest is for the copies
// that exist while data is rewritten.
const fillMax = 0.95

// overflow returns why the data that is stored on h does not fit on next with the levels p, or "". A change that needs
// no more space than the present state always fits.
func (h *hardware) overflow(next *hardware, p topology.Protection, load placement.Load) string {
	if fill := h.fill(next, p, load); fill > fillMax && fill > h.fill(h, h.topology.Protection, load) {
		return fmt.Sprintf("the stored data would take %.0f%% of the usable space, and the limit is %.0f%%", math.Ceil(100*fill), 100*fillMax)
	}
	return ""
}

// fill returns the share of the usable space of next that the data on h takes when it has the schemes of the levels p.
// If classes are on different media, it returns the share of the fuller one.
func (h *hardware) fill(next *hardware, p topology.Protection, load placement.Load) float64 {
	data := map[storage.StorageClass]placement.Stored{}
	for _, class := range levelKeys() {
		all, small := h.stored(class, load)
		data[class] = placement.Stored{Bytes: all, Small: small}
	}
	return placement.FillOf(p, next.homes, next.available, data).Max()
}

// stored returns the bytes in the placement groups of a class, and how many of them may be in small chunks. Those are
// copied with every level, so they need more space. Drives do not report the sizes of chunks, so it estimates high.
func (h *hardware) stored(class storage.StorageClass, load placement.Load) (all, small int64) {
	for id, pg := range h.topology.PGs {
		if placement.SameTarget(pg.Class) == class {
			bytes := load.ObjectBytes(&topology.Topology{PGs: map[storage.PGID]topology.PG{id: pg}})
			if all += bytes; pg.Scheme.K == 1 {
				small += bytes
			}
		}
	}
	if large, err := placement.PlanFor(h.topology.Protection, class, h.homes, false); err != nil || large.Scheme.K > 1 || h.usage.Partial {
		return all, small
	}
	// Large chunks are copied as well, so only the number of objects limits the small ones.
	var objects int64
	for _, k := range h.usage.Classes {
		if usesGroupsOf(storage.StorageClass(k.Class), class) {
			objects += k.Objects + k.Versions + k.Uploads
		}
	}
	return all, min(small, objects*placement.CopiedBelow(class))
}
