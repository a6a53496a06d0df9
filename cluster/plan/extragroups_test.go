package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// newStoreOn returns a store with the automatic level and its planned groups of STANDARD. Each machine is a list of
// sizes in GB.
func newStoreOn(t *testing.T, machines ...[]int64) (*topology.Topology, placement.Spaces) {
	t.Helper()
	top := &topology.Topology{Format: topology.FormatNewest, Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	spaces := placement.Spaces{}
	for m, sizes := range machines {
		for i, size := range sizes {
			d := topology.Drive{
				ID: storage.DriveID{byte(m + 1), byte(i + 1)}, Node: topology.NodeID(fmt.Sprint("n", m)), Zone: "a", Path: fmt.Sprint("/d", i),
				State: topology.DriveActive,
			}
			top.Drives[d.ID], spaces[d.ID] = d, placement.Space{Total: size * 1e9, Free: size * 1e9}
		}
	}
	sizes, _ := spaces.Sizes(top.SortedDrives())
	top.Protection.Store = placement.AutoLevel(topology.Layout{}, top.SortedDrives(), sizes)
	for _, small := range []bool{false, true} {
		p, err := placement.PlanFor(top.Protection, storage.Standard, top.SortedDrives(), small)
		if err != nil {
			t.Fatal(err)
		}
		recordPGs(top, placement.BuildPGs(p, top.SortedDrives(), 64))
	}
	return top, spaces
}

func recordPGs(top *topology.Topology, pgs []topology.PG) {
	for _, pg := range pgs {
		pg.ID = storage.PGID(len(top.PGs) + 1)
		top.PGs[pg.ID] = pg
	}
}

func TestGroupsHoldWhatCapacityPredictsOnUnequalDrives(t *testing.T) {
	tier.CI(t)
	rnd, classes := rand.New(rand.NewPCG(1, 2)), []storage.StorageClass{storage.Standard}
	for range 150 {
		machines := make([][]int64, 1+rnd.IntN(2)*rnd.IntN(5))
		for m := range machines {
			for range 1 + rnd.IntN(12/len(machines)) {
				machines[m] = append(machines[m], []int64{1000, 2000, 4000, 4000, 8000, 12000}[rnd.IntN(6)])
			}
		}
		top, spaces := newStoreOn(t, machines...)
		recordPGs(top, LayerPGs(top, classes, spaces))
		if more, old := LayerPGs(top, classes, spaces), NeedReencoding(top); len(more)+len(old) > 0 {
			t.Fatalf("%v: %d more groups are created and %d closed, want a stable table", machines, len(more), len(old))
		}
		sizes, _ := spaces.Sizes(top.SortedDrives())
		p, _ := placement.PlanFor(top.Protection, storage.Standard, top.SortedDrives(), false)
		got, want := usableBytes(permanentGroups(top, p), sizes), float64(placement.UsableBytes(placement.Capacity(top.Protection, storage.Standard, top.SortedDrives(), sizes)))
		if got < 0.9*want {
			t.Errorf("%v: the groups hold %.0f%% of the predicted space, want at least 90%%", machines, 100*got/want)
		}
	}
}

func TestTemporaryGroupsLastAsLongAsTheOutage(t *testing.T) {
	for name, machines := range map[string][][]int64{"drives": {{4, 4, 4}}, "machines": {{4}, {4}, {4}}} {
		top, _ := newStoreOn(t, machines...)
		classes, away := []storage.StorageClass{storage.Standard}, top.SortedDrives()[0]
		if pgs := OutagePGs(top, classes); len(pgs) > 0 {
			t.Errorf("three %s: %d temporary groups without an outage, want none", name, len(pgs))
		}
		down := away
		down.State = topology.DriveDown
		top.Drives[away.ID] = down
		pgs := OutagePGs(top, classes)
		if len(pgs) == 0 ||
			slices.ContainsFunc(pgs, func(pg topology.PG) bool { return pg.Scheme.String() != "1+1" || slices.Contains(pg.Drives, away.ID) }) {
			t.Fatalf("three %s: temporary groups %v, want 1+1 on the active drives", name, pgs)
		}
		recordPGs(top, pgs)
		if more, old := OutagePGs(top, classes), NeedReencoding(top); len(more)+len(old) > 0 {
			t.Errorf("three %s: during the outage, %d more groups are created and %d closed, want none", name, len(more), len(old))
		}
		top.Drives[away.ID] = away
		if old := NeedReencoding(top); len(old) != len(pgs) || !top.PGs[old[0]].Temporary {
			t.Errorf("three %s: after the outage, groups %v are closed, want the %d temporary ones", name, old, len(pgs))
		}
	}
}

func TestPositionsNeverGatherOnOneNode(t *testing.T) {
	top, _ := newStoreOn(t, []int64{4, 4}, []int64{8}, []int64{8})
	for _, pg := range top.PGs {
		for i, id := range pg.Drives {
			to := ReplacementDrive(top, &pg, i)
			taken := slices.ContainsFunc(pg.Drives, func(o storage.DriveID) bool { return o != id && top.Drives[o].Node == to.Node })
			if taken {
				t.Fatalf("position %d of a %s group may move to %s, which has another one; want it to survive any node", i, pg.Scheme, to.Node)
			}
		}
	}
}

func TestLayersKeepOffColdDrives(t *testing.T) {
	top, spaces := newStoreOn(t, []int64{1000, 2000, 4000})
	for i := range byte(3) {
		d := topology.Drive{ID: storage.DriveID{9, i}, Node: "n0", Zone: "a", Label: topology.ColdLabel, State: topology.DriveActive}
		top.Drives[d.ID], spaces[d.ID] = d, placement.Space{Total: 16e12, Free: 16e12}
	}
	for _, pg := range LayerPGs(top, []storage.StorageClass{storage.Standard}, spaces) {
		if slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return top.Drives[id].Label == topology.ColdLabel }) {
			t.Fatalf("a %s group of STANDARD has a cold drive, want only the others", pg.Scheme)
		}
	}
}
