package plan

import (
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func TestAutomaticLevelsFollowNewMachinesIfTheDataFits(t *testing.T) {
	auto := func(drives int, nodes bool) topology.Level {
		return topology.Level{Mode: topology.LevelAuto, Drives: drives, Nodes: nodes}
	}
	redundant := topology.Level{Mode: topology.LevelRedundant}
	for name, c := range map[string]struct {
		machines  [][]int64
		class     storage.StorageClass
		storedGB  int64
		now, want topology.Level
	}{
		"an empty store is like a new one":   {[][]int64{{1000, 1000, 1000, 1000}, {8000}, {8000}}, storage.Standard, 0, auto(2, false), auto(1, true)},
		"a store with data keeps two drives": {[][]int64{{1000, 1000, 1000, 1000}, {8000}, {8000}}, storage.Standard, 100, auto(2, false), auto(2, true)},
		"the data does not fit":              {[][]int64{{4000, 4000, 4000}, {1000}}, storage.Standard, 4000, auto(1, false), auto(1, false)},
		"archives do not fit":                {[][]int64{{4000, 4000, 4000}, {1000}}, storage.Glacier, 4000, auto(1, false), auto(1, false)},
		"a pool gets a small partner":        {[][]int64{{16000}, {1000}}, storage.Standard, 4000, redundant, redundant},
		"a pool gets an equal partner": {
			[][]int64{{16000}, {16000}}, storage.Standard, 4000, redundant, topology.Level{Mode: redundant.Mode, Nodes: true},
		},
	} {
		top, spaces := newStoreOn(t, c.machines...)
		top.Protection.Store = c.now
		if c.class != storage.Standard {
			top.Protection = top.Protection.With(storage.Standard, topology.Level{Mode: topology.LevelDrives, Drives: 1})
		}
		first := top.SortedDrives()[0].ID
		top.PGs = map[storage.PGID]topology.PG{1: {ID: 1, Class: c.class, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{first}}}
		load := placement.Load{Spaces: spaces, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
		for id := range spaces {
			load.Sizes[id] = nil
		}
		load.Sizes[first] = map[storage.PGID]int64{1: c.storedGB * 1e9}
		sizes, _ := spaces.Sizes(top.SortedDrives())
		if got, ok := AdaptToDrives(top, sizes, func() placement.Load { return load }); !ok || got.Store != c.want {
			t.Errorf("%s: got %#v and %t, want %#v", name, got.Store, ok, c.want)
		}
	}
}
