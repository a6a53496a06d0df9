package placement

import (
	"maps"
	"slices"
	"sort"

	"cairn/storage"
	"cairn/storage/topology"
)

// Layer is an amount of object data that is stored with one scheme.
type Layer struct {
	Scheme storage.Scheme
	Bytes  int64 // as users count them

	plan Plan
	on   pool
	free map[storage.DriveID]int64 // before the layer is filled
}

// Capacity returns how much data of a class's large objects fits into the free bytes of some drives. The first layer
// has the scheme of the plan. When drives are used up, the others continue with a narrower scheme, as long as that is
// as safe. The result assumes that data is distributed perfectly, and it ignores metadata.
func Capacity(
	protection topology.Protection, class storage.StorageClass, drives []topology.Drive, free map[storage.DriveID]int64,
) (layers []Layer) {
	whole, err := PlanFor(protection, class, drives, false)
	if err != nil {
		return nil
	}
	free = maps.Clone(free)
	for before := len(drives) + 1; ; before = len(drives) {
		drives = slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return free[d.ID] <= 0 })
		p, err := PlanFor(protection, class, drives, false)
		if err != nil || !p.CanExtend(whole) || len(drives) == before { // a layer ends because drives are full
			return layers
		}
		layer := Layer{Scheme: p.Scheme, plan: p, on: p.pool(drives), free: maps.Clone(free)}
		layer.Bytes = p.fillDisks(layer.on, free) * int64(p.Scheme.K)
		switch last := len(layers) - 1; {
		case layer.Bytes == 0:
			return layers
		case last >= 0 && layers[last].Scheme == p.Scheme:
			layers[last].Bytes += layer.Bytes
		default:
			layers = append(layers, layer)
		}
	}
}

// UsableBytes returns the sum of the layers.
func UsableBytes(layers []Layer) (sum int64) {
	for _, l := range layers {
		sum += l.Bytes
	}
	return sum
}

// fillDisks is fill for a pool whose drives may share disks. These count as one drive, and fill at the same rate.
func (p Plan) fillDisks(on pool, free map[storage.DriveID]int64) (position int64) {
	if len(p.layout.Disks) == 0 {
		return p.fill(on, free)
	}
	disks, before := pool{zones: make([]zonePool, len(on.zones))}, map[storage.DriveID]int64{}
	for i, z := range on.zones {
		for _, d := range onePerDisk(p.layout, z.drives) {
			disks.zones[i].drives = append(disks.zones[i].drives, topology.Drive{ID: p.layout.Disk(d.ID)})
		}
		for _, d := range z.drives {
			before[p.layout.Disk(d.ID)] += free[d.ID]
		}
	}
	after := maps.Clone(before)
	position = p.fill(disks, after)
	for _, z := range on.zones {
		for _, d := range z.drives {
			disk := p.layout.Disk(d.ID)
			free[d.ID] = int64(float64(free[d.ID]) * float64(after[disk]) / float64(before[disk]))
		}
	}
	return position
}

// fill subtracts from free what the plan can store in a pool. It returns the bytes of one shard position, summed over
// all stripes. A drive holds at most that much, because it has at most one shard of a stripe.
func (p Plan) fill(on pool, free map[storage.DriveID]int64) (position int64) {
	// offer returns what the drives of a zone could take, and how much of it the zone rule allows.
	offer := func(z zonePool, position int64) (drives, allowed int64) {
		for _, d := range z.drives {
			drives += min(free[d.ID], position)
		}
		return drives, min(drives, int64(p.PerZoneMax)*position)
	}
	var total int64
	for _, z := range on.zones {
		for _, d := range z.drives {
			total += free[d.ID]
		}
	}
	shards := int64(p.Scheme.Shards())
	position = int64(sort.Search(int(total/shards), func(below int) bool {
		position, sum := int64(below)+1, int64(0)
		for _, z := range on.zones {
			_, allowed := offer(z, position)
			sum += allowed
		}
		return sum < shards*position
	}))
	for _, z := range on.zones {
		drives, allowed := offer(z, position)
		for _, d := range z.drives {
			if free[d.ID] <= position {
				free[d.ID] = 0 // even in a zone with space to spare, so that the number of layers is limited
			} else {
				free[d.ID] -= int64(float64(position) * float64(allowed) / float64(max(drives, 1)))
			}
		}
	}
	return position
}
