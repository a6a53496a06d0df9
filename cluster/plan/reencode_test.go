package plan

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// drawn is a simulated topology: drives are added, and groups are created for them as for a store.
type drawn struct {
	*testing.T
	*topology.Topology
}

func draw(t *testing.T) drawn {
	return drawn{
		t,
		&topology.Topology{
			Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}, Nodes: map[topology.NodeID]topology.Node{},
			NextPG: 1,
		},
	}
}

// grow adds this number of drives to each zone, and creates groups for all drives.
func (d drawn) grow(zones string, each int) {
	d.Helper()
	for _, z := range zones {
		for range each {
			id := storage.DriveID{byte(len(d.Drives) + 1)}
			d.Drives[id] = topology.Drive{ID: id, Zone: topology.Zone(string(z)), Path: id.String(), State: topology.DriveActive}
		}
	}
	for _, small := range []bool{false, true} {
		plan, err := placement.PlanFor(topology.Protection{}, storage.Standard, d.SortedDrives(), small)
		if err != nil {
			d.Fatal(err)
		}
		for _, pg := range placement.BuildPGs(plan, d.SortedDrives(), 8) {
			pg.ID = d.NextPG
			d.PGs[pg.ID] = pg
			d.NextPG++
		}
	}
}

// TestCostlyGroupsAreOutgrown checks that data stored as copies, or with more parity than is needed now, is rewritten
// only to save space, but not if the saving is small.
func TestCostlyGroupsAreOutgrown(t *testing.T) {
	for name, c := range map[string]struct {
		zones1  string
		each1   int
		zones2  string
		each2   int
		outgrow bool
	}{
		"copies, then 3+3 (3.0 to 2.0)": {"abc", 1, "abc", 1, true},
		"2+4, then 3+3 (3.0 to 2.0)":    {"ab", 3, "c", 3, true},
		"3+3, then 5+4 (2.0 to 1.8)":    {"abc", 2, "abc", 1, false},
		"one zone more of the same":     {"abc", 2, "d", 2, false},
	} {
		d := draw(t)
		d.grow(c.zones1, c.each1)
		if old := NeedReencoding(d.Topology); len(old) > 0 {
			t.Errorf("%s: groups that were just made are outgrown: %v", name, old)
		}
		before := d.NextPG
		d.grow(c.zones2, c.each2)
		old := NeedReencoding(d.Topology)
		if c.outgrow != (len(old) > 0) || slices.ContainsFunc(old, func(id storage.PGID) bool { return id >= before }) {
			t.Errorf("%s: outgrown are %v of %d, of which %d are old", name, old, d.NextPG-1, before-1)
		}
	}
}

func TestGroupsForTheSpaceThatFullDrivesLeaveAreKept(t *testing.T) {
	d := draw(t)
	d.grow("a", 6)
	withSpace := d.SortedDrives()[2:]
	narrow, err := placement.PlanFor(topology.Protection{}, storage.Standard, withSpace, false)
	if err != nil {
		t.Fatal(err)
	}
	pg := placement.BuildPGs(narrow, withSpace, 1)[0]
	pg.ID = d.NextPG
	d.PGs[pg.ID] = pg
	if old := NeedReencoding(d.Topology); len(old) > 0 {
		t.Errorf("the groups %v are outgrown, want the %v group %d to stay", old, pg.Scheme, pg.ID)
	}
}
