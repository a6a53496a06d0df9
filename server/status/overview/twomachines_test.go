package overview

import (
	"strings"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func TestTwoMachinesCanFailOnlyWithAllCopies(t *testing.T) {
	const recovery = " If a1 fails, run 'cairn recover' on b1."
	newStore := func(drivesEach int) *judgedStore {
		s := newJudgedStore(t, drivesEach, "a1", "b1")
		top := s.Evidence.Topology
		top.Format, s.Groups = topology.FormatNewest, []status.Group{{Leader: "leader"}, {Leader: "leader"}}
		for i := range s.Groups {
			for _, r := range plan.IdealReplicas(top, 0) {
				s.Groups[i].Replicas = append(s.Groups[i].Replicas, status.Replica{Drive: r.Drive.String(), Voter: r.Voter, State: "follower"})
			}
		}
		return s
	}
	for drives, want := range map[int]string{1: "Machine b1 can fail.", 2: "Machine b1, or any one drive, can fail.", 3: "Machine b1, or any two drives, can fail."} {
		if s := newStore(drives); s.protection().Text != want+recovery {
			t.Errorf("%d drives each: %q, want %q", drives, s.protection().Text, want+recovery)
		}
	}
	for name, cause := range map[string]func(*judgedStore){
		"a range has no copy":              func(s *judgedStore) { s.Groups[1].Replicas = s.Groups[1].Replicas[:1] },
		"a copy catches up":                func(s *judgedStore) { s.Groups[1].Replicas[1].State = "catching up" },
		"a range needs both":               func(s *judgedStore) { s.Groups[1].Replicas[1].Voter = true },
		"the majorities are not on one":    func(s *judgedStore) { s.Groups[1].Replicas[0].Voter, s.Groups[1].Replicas[1].Voter = false, true },
		"the second drive is down":         func(s *judgedStore) { s.Drives[1].State = "down" },
		"a write has missed a drive":       func(s *judgedStore) { s.MissedShards = 1 },
		"objects lack shards":              func(s *judgedStore) { s.Redundancy.AtRisk = &status.Risk{Objects: 30} },
		"a shard is damaged":               func(s *judgedStore) { s.Redundancy.DamagedShards = 1 },
		"the first drive is being filled":  func(s *judgedStore) { s.Redundancy.DirtySlots, s.Evidence.Topology.PGs[1].DirtySince[0] = 1, 7 },
		"the second drive is being filled": func(s *judgedStore) { s.Redundancy.DirtySlots, s.Evidence.Topology.PGs[1].DirtySince[1] = 1, 7 },
		"a node is silent":                 func(s *judgedStore) { s.Nodes[1].Silent = true },
		"the keys cannot be opened":        func(s *judgedStore) { s.Keys = &status.Keys{Missing: "no seal key"} },
		"old objects have one copy": func(s *judgedStore) {
			pg := s.Evidence.Topology.PGs[1]
			pg.Scheme, pg.Drives = storage.Scheme{K: 1}, pg.Drives[:1]
			s.Evidence.Topology.PGs[1], s.Unrewritten = pg, []storage.PGID{1}
		},
	} {
		s := newStore(1)
		cause(s)
		if text := s.protection().Text; strings.Contains(text, "can fail") {
			t.Errorf("%s: got %q, want no promise that something can fail", name, text)
		}
	}
}

func TestWitnessIsNoSpaceForObjects(t *testing.T) {
	s := newJudgedStore(t, 1, "a1", "a2")
	top := s.Evidence.Topology
	drives := top.SortedDrives()
	drives[1].Label, s.Drives[1].Label = topology.MetaLabel, topology.MetaLabel
	top.Drives[drives[1].ID] = drives[1]
	spaces := placement.Spaces{}
	for i, d := range drives {
		spaces[d.ID] = placement.Space{Total: 1000, Free: 400}
		s.Drives[i].Zone, s.Drives[i].BytesTotal, s.Drives[i].BytesFree = "a", 1000, 400
	}
	if zone := Zones(top, s.Drives)[0]; zone.BytesFree != 400 {
		t.Errorf("the zone has %d bytes free, want 400", zone.BytesFree)
	}
	if used := sampleUsage(top, spaces, time.Now()).Used["a"]; used != 600 {
		t.Errorf("the forecast counts %d used bytes, want 600", used)
	}
	if p := PlanRemoval(top, &s.Status, placement.Load{}, 0, []plan.Removal{plan.NodeRemoval(top, "a1")}); !p.Final {
		t.Errorf("the last node with shards may leave: %+v", p)
	}
}
