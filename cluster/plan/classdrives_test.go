package plan

import (
	"fmt"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func equalDrives(machines, drives int) [][]int64 {
	return slices.Repeat([][]int64{slices.Repeat([]int64{1000}, drives)}, machines)
}

func TestStoreDecidesSafetyAndClassDecidesWidth(t *testing.T) {
	for _, c := range []struct {
		machines, drives int
		raised           bool   // false: the colder classes of an old store have not been raised
		level, want      string // large and small chunks of STANDARD_IA, then of GLACIER
	}{
		{1, 4, true, "", "[3+1 1+1 3+1 1+1]"}, // three voters survive only one drive
		{1, 6, true, "", "[4+2 1+2 4+2 1+2]"},
		{1, 13, true, "", "[10+2 1+2 10+2 1+2]"},
		{1, 24, true, "", "[10+2 1+2 17+3 1+2]"},
		{3, 1, true, "", "[2+1 1+1 2+1 1+1]"},
		{6, 1, true, "", "[4+2 1+2 4+2 1+2]"},
		{20, 1, true, "", "[10+2 1+2 17+3 1+2]"},
		{3, 4, true, "", "[4+2 1+2 8+4 1+2]"},
		{1, 24, true, "drives=1", "[7+1 1+1 7+1 1+1]"},
		{1, 24, true, "drives=2", "[10+2 1+2 17+3 1+2]"},
		{4, 3, true, "drives=2", "[6+2 1+2 6+2 1+2]"}, // 10+2 would not survive a machine
		{1, 24, false, "", "[7+1 1+1 7+1 1+1]"},
		{20, 1, false, "", "[11+1 1+1 15+1 1+1]"},
	} {
		top, _ := newStoreOn(t, equalDrives(c.machines, c.drives)...)
		if c.level != "" {
			top.Protection.Store, _ = topology.ParseLevel(c.level)
		}
		top.Protection.ClassDrives = 0
		if c.raised {
			top.Protection.ClassDrives = ClassDrives(top, top.Protection)
		}
		var got []storage.Scheme
		for _, class := range colderClasses() {
			for _, p := range plansOf(top, class, top.SortedDrives()) {
				got = append(got, p.Scheme)
			}
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("got %v, want %+v", got, c)
		}
	}
}

// addGroup adds a group for large or small chunks of a class.
func addGroup(top *topology.Topology, class storage.StorageClass, small bool) topology.PG {
	p, _ := placement.PlanFor(top.Protection, class, top.SortedDrives(), small)
	recordPGs(top, placement.BuildPGs(p, top.SortedDrives(), 1))
	return top.PGs[storage.PGID(len(top.PGs))]
}

func labelFirst(top *topology.Topology, n int, label topology.Label) {
	for _, d := range top.SortedDrives()[:n] {
		d.Label = label
		top.Drives[d.ID] = d
	}
}

func TestColderClassesRiseOnlyWhereTheirDataFits(t *testing.T) {
	for name, c := range map[string]struct {
		cold                  int   // of eight drives
		standardGB, glacierGB int64 // on each drive of the class
		change                func(*topology.Protection)
		drives, percent       int
		limiting              storage.StorageClass
	}{
		"half full":                     {glacierGB: 500, drives: 2},
		"three quarters":                {glacierGB: 750, percent: 88},
		"full":                          {glacierGB: 950, percent: 111},
		"other data counts":             {standardGB: 600, glacierGB: 200, percent: 84},
		"nothing to rewrite":            {standardGB: 950, drives: 2},
		"only other drives are full":    {cold: 4, standardGB: 950, glacierGB: 300, drives: 2},
		"the cold drives would be full": {cold: 4, glacierGB: 610, percent: 92},
		"no level":                      {glacierGB: 500, drives: 2, change: func(p *topology.Protection) { p.Store = topology.Level{} }},
		"the old layout is accepted": {glacierGB: 950, drives: 2, change: func(p *topology.Protection) {
			*p = p.With(storage.Glacier, topology.Level{Mode: topology.LevelDrives, Drives: 1})
		}},
		"a medium of two drives": {cold: 2, glacierGB: 1, drives: 1, limiting: storage.Glacier, change: func(p *topology.Protection) {
			*p = p.WithMedium(storage.Glacier, topology.HDDLabel)
		}},
	} {
		top, spaces := newStoreOn(t, equalDrives(1, 8)...)
		if labelFirst(top, c.cold, topology.ColdLabel); c.change != nil {
			c.change(&top.Protection)
		}
		load := placement.Load{Spaces: spaces, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
		for id := range spaces {
			load.Sizes[id] = map[storage.PGID]int64{}
		}
		for class, gb := range map[storage.StorageClass]int64{storage.Standard: c.standardGB, storage.Glacier: c.glacierGB} {
			pg := addGroup(top, class, false)
			for _, id := range pg.Drives {
				load.Sizes[id][pg.ID], spaces[id] = gb*1e9, placement.Space{Total: 1000e9, Free: spaces[id].Free - gb*1e9}
			}
		}
		sizes, _ := spaces.Sizes(top.SortedDrives())
		top.Protection, _ = AdaptToDrives(top, sizes, func() placement.Load { return load })
		if s := ShortfallOf(top, load); top.Protection.ClassDrives != c.drives || s.FillPercent != c.percent || s.Limiting != c.limiting {
			t.Errorf("%s: got %d drives and %+v, want %+v", name, top.Protection.ClassDrives, s, c)
		}
	}
}

func TestRewriteOfColderClassesLeavesSpaceForUploads(t *testing.T) {
	for _, c := range []struct {
		freeGB         int64 // of 1000 on each drive
		leaving, waits bool
	}{{freeGB: 47}, {freeGB: 39, waits: true}, {freeGB: 39, leaving: true}} {
		top, spaces := newStoreOn(t, equalDrives(1, 8)...)
		pg := addGroup(top, storage.StandardIA, false)
		top.Protection.ClassDrives = 2
		for id := range spaces {
			spaces[id] = placement.Space{Total: 1000e9, Free: c.freeGB * 1e9}
		}
		d := top.Drives[pg.Drives[0]]
		d.Leaving = c.leaving
		top.Drives[d.ID] = d
		if got := RewriteAwaitsSpace(top, spaces, &pg); got != c.waits {
			t.Errorf("the rewrite of %s waits: %t, want %+v", pg.Scheme, got, c)
		}
	}
}

func TestRewriteOfColderClassesCountsOnlyUsableSpace(t *testing.T) {
	for usedGB, want := range map[int64]bool{950: false, 970: true, 1000: true} {
		top, spaces := newStoreOn(t, []int64{2000, 1000, 1000, 1000, 1000, 1000, 1000, 1000})
		pg := addGroup(top, storage.StandardIA, false)
		top.Protection.ClassDrives = 2
		for id, s := range spaces {
			spaces[id] = placement.Space{Total: s.Total, Free: s.Total - usedGB*1e9}
		}
		if got := RewriteAwaitsSpace(top, spaces, &pg); got != want {
			t.Errorf("with %d GB on each drive, the rewrite waits: %t, want %t", usedGB, got, want)
		}
	}
}

func TestChunksAreMisplacedIfTheirClassWantsMoreOrEncodesThem(t *testing.T) {
	top, spaces := newStoreOn(t, equalDrives(1, 8)...)
	weak, coded, copies := addGroup(top, storage.OnezoneIA, false).ID, addGroup(top, storage.Standard, false).ID, addGroup(top, storage.Standard, true).ID
	answers := func() string {
		is := MisplacedIn(top, spaces)
		return fmt.Sprint(is(weak, storage.Standard, 1<<20), is(copies, storage.Standard, 1<<20), is(copies, storage.Standard, 2000), is(coded, storage.OnezoneIA, 1<<20))
	}
	if got, want := answers(), "true true false false"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	spaces[top.SortedDrives()[0].ID] = placement.Space{Total: 1000e9, Free: 100e9}
	if got, want := answers(), "false false false false"; got != want {
		t.Errorf("with little space: got %s, want %s", got, want)
	}
}

func TestOutageOfAMediumGetsRedundancyOnOtherDrives(t *testing.T) {
	top, _ := newStoreOn(t, equalDrives(1, 4)...)
	clear(top.PGs)
	labelFirst(top, 3, topology.SSDLabel)
	top.Protection = top.Protection.WithMedium(storage.Standard, topology.SSDLabel)
	pg := addGroup(top, storage.Standard, false)
	for _, id := range pg.Drives[:2] {
		d := top.Drives[id]
		d.State = topology.DriveDown
		top.Drives[d.ID] = d
	}
	if pgs := OutagePGs(top, []storage.StorageClass{storage.Standard}); placement.Durable(top, &pg, 0b011) || len(pgs) == 0 || pgs[0].Scheme.M != 1 {
		t.Errorf("got the temporary groups %v, want two copies, and no write to the last SSD alone", pgs)
	}
}
