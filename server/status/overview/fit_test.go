package overview

import (
	"slices"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// setLevel gives the store a level, and the placement groups of all classes for it.
func (s *judgedStore) setLevel(l topology.Level) {
	top := s.Evidence.Topology
	top.Protection, top.PGs = topology.Protection{Store: l}, map[storage.PGID]topology.PG{}
	for _, class := range levelKeys() {
		for _, small := range []bool{false, true} {
			p, _ := placement.PlanFor(top.Protection, class, top.SortedDrives(), small)
			for _, pg := range placement.BuildPGs(p, top.SortedDrives(), 64) {
				pg.ID = storage.PGID(len(top.PGs) + 1)
				pg.Previous, pg.DirtySince = make([]storage.DriveID, len(pg.Drives)), make([]storage.Epoch, len(pg.Drives))
				top.PGs[pg.ID] = pg
			}
		}
	}
}

// spread spreads a share of each drive over the STANDARD groups with copies, or over those with a code. The free
// space of the drives differs by jitter bytes.
func (s *judgedStore) spread(share float64, copies bool, jitter int64) placement.Load {
	top, used := s.Evidence.Topology, int64(share*testDriveBytes)
	l := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
	var pgs []topology.PG
	places := int64(0)
	for _, pg := range top.PGs {
		if pg.Class == storage.Standard && (pg.Scheme.K == 1) == copies {
			pgs, places = append(pgs, pg), places+int64(len(pg.Drives))
		}
	}
	for id := range top.Drives {
		l.Spaces[id], l.Sizes[id] = placement.Space{Total: testDriveBytes, Free: testDriveBytes - used - jitter*int64(id[0])}, map[storage.PGID]int64{}
	}
	for _, pg := range pgs {
		for _, d := range pg.Drives {
			l.Sizes[d][pg.ID] = used * int64(len(top.Drives)) / places
		}
	}
	for i := range s.Drives {
		s.Drives[i].BytesLive = used
	}
	return l
}

// Six drives, 80% full of small objects in two copies. drives=2 needs three copies: 120% of the drives.
func TestPlanRefusesSmallObjectsThatDoNotFit(t *testing.T) {
	for _, jitter := range []int64{0, 4096} {
		s := newJudgedStore(t, 6, "a1")
		s.setLevel(topology.Level{Mode: topology.LevelDrives, Drives: 1})
		p, _ := PlanProtect(s.Evidence.Topology, &s.Status, s.spread(0.8, true, jitter),
			LevelChange{Level: topology.Level{Mode: topology.LevelDrives, Drives: 2}})
		if p.Refused == "" {
			t.Errorf("free space differs by %d bytes: accepted", jitter)
		}
	}
}

// mergeZone plans to move node c1 to zone b.
func mergeZone(t *testing.T, s *judgedStore, l placement.Load) status.ZonePlan {
	top := s.Evidence.Topology
	top.Nodes = map[topology.NodeID]topology.Node{}
	for _, d := range top.Drives {
		top.Nodes[d.Node] = topology.Node{ID: d.Node, Zone: d.Zone, State: topology.NodeActive}
	}
	s.Protection = s.protection()
	p, err := PlanZone(s.Evidence, &s.Status, l, plan.NodeRemoval(top, "c1"), "b", 0)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestWeakClassDoesNotHideLowering(t *testing.T) {
	for _, weak := range []bool{false, true} {
		s := newJudgedStore(t, 2, "a1", "b1", "c1")
		s.setLevel(topology.Level{Mode: topology.LevelAuto, Drives: 1})
		if weak {
			s.Usage.Classes = []status.ClassUsage{{Class: "ONEZONE_IA", Objects: 1}}
		}
		if p := mergeZone(t, s, s.spread(0.1, false, 0)); !p.Lowers || !slices.Contains(p.Lowered, "STANDARD") {
			t.Errorf("one ONEZONE_IA object: %v. STANDARD goes from %+v to %+v without confirmation", weak, p.Now.Planned, p.Finally.Planned)
		}
	}
}

// Without redundancy, small and large objects share their groups. Half-full drives can hold 4+2, but not three copies.
func TestPlanCountsSmallObjectsAmongLargeCopies(t *testing.T) {
	for objects, refused := range map[int64]bool{1000: false, 1 << 30: true} {
		s := newJudgedStore(t, 6, "a1")
		s.setLevel(topology.Level{Mode: topology.LevelNone})
		s.Usage.Classes = []status.ClassUsage{{Class: "STANDARD", Objects: objects}}
		p, _ := PlanProtect(s.Evidence.Topology, &s.Status, s.spread(0.5, true, 0),
			LevelChange{Level: topology.Level{Mode: topology.LevelDrives, Drives: 2}})
		if (p.Refused != "") != refused {
			t.Errorf("%d objects: the refusal is %q", objects, p.Refused)
		}
	}
}

func TestPlanNamesTieredObjects(t *testing.T) {
	s := newJudgedStore(t, 6, "a1")
	s.setLevel(topology.Level{Mode: topology.LevelAuto, Drives: 2})
	for class, want := range map[storage.StorageClass]string{
		storage.StandardIA: "STANDARD_IA GLACIER_IR INTELLIGENT_TIERING",
		storage.Glacier:    "GLACIER DEEP_ARCHIVE INTELLIGENT_TIERING",
		storage.OnezoneIA:  "ONEZONE_IA",
		"":                 "STANDARD STANDARD_IA ONEZONE_IA GLACIER_IR GLACIER DEEP_ARCHIVE INTELLIGENT_TIERING REDUCED_REDUNDANCY",
	} {
		p, _ := PlanProtect(s.Evidence.Topology, &s.Status, s.spread(0.1, false, 0),
			LevelChange{Level: topology.Level{Mode: topology.LevelNone}, Class: class})
		if got := strings.Join(p.Lowered, " "); got != want {
			t.Errorf("class %q: lowered are %s, want %s", class, got, want)
		}
	}
}
