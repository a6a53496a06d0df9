package overview

import (
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Six nodes in three zones store 3+3. With three of them in one zone, they need more space.
func TestPlanZonePredictsTheSpaceNeeded(t *testing.T) {
	for free, refused := range map[int64]bool{900 << 20: false, 1 << 20: true} {
		top, rows := yard(t, free, 2, 2, 2)
		s := &status.Status{Drives: rows}
		load := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
		for i, d := range top.SortedDrives() {
			rows[i].State = "active"
			s.Nodes = append(s.Nodes, status.Node{Name: string(d.Node), State: "active"})
			load.Spaces[d.ID], load.Sizes[d.ID] = placement.Space{Total: 1 << 30, Free: free}, map[storage.PGID]int64{1: 60 << 20}
		}
		s.Groups = []status.Group{settledVoters(top, 0)}
		AddProtection(Evidence{Topology: top}, s)
		p, err := PlanZone(Evidence{Topology: top}, s, load, plan.NodeRemoval(top, "c2"), "a", 0)
		if err != nil || !p.Now.Zone || !p.Finally.Zone || p.RewriteBytes != 180<<20 || (p.Refused != "") != refused {
			t.Errorf("%d bytes free: %+v, %v", free, p, err)
		}
		var text strings.Builder
		show.ZonePlan(&text, &p)
		want := status.Bytes(p.UsableBytesNow) + " now, " + status.Bytes(p.UsableBytesFinally) + " after"
		if !refused && (p.UsableBytesFinally <= 0 || p.UsableBytesFinally >= p.UsableBytesNow || !strings.Contains(text.String(), want)) {
			t.Errorf("want less usable space afterwards, got:\n%s", &text)
		}
		if top.Nodes["c2"].Zone != "c" {
			t.Error("the plan has changed the topology")
		}
	}
}

func TestZoneChangeObstacleIsNamed(t *testing.T) {
	for want, change := range map[string]func(*topology.Topology, *status.Status){
		"":         func(*topology.Topology, *status.Status) {},
		"repaired": func(_ *topology.Topology, s *status.Status) { s.Redundancy.RepairQueue = 1 },
		"or moved": func(_ *topology.Topology, s *status.Status) { s.Redundancy.DirtySlots = 1 },
		"b1 is down": func(_ *topology.Topology, s *status.Status) {
			s.Nodes = []status.Node{{Name: "b1", State: "active", Silent: true}}
		},
		"node a1 is being removed": func(top *topology.Topology, _ *status.Status) {
			top.Nodes["a1"] = topology.Node{ID: "a1", Zone: "a", State: topology.NodeActive, Leaving: true}
		},
	} {
		top, rows := yard(t, 1<<20, 1, 1, 1)
		s := &status.Status{Drives: rows}
		change(top, s)
		if got := ZoneChangeObstacle(top, s); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestPlanZoneCountsTheVoterOfAWitness(t *testing.T) {
	top, _ := yard(t, 1<<20, 1, 1, 1)
	s := &status.Status{}
	for i, d := range top.SortedDrives() {
		if i == 2 {
			d.Label = topology.MetaLabel
			top.Drives[d.ID] = d
		}
		s.Nodes = append(s.Nodes, status.Node{Name: string(d.Node), State: "active"})
	}
	replicas := settledVoters(top, 0).Replicas
	if len(replicas) != 3 || !replicas[2].Voter {
		t.Errorf("two machines and a witness get the replicas %+v, want three voters", replicas)
	}
}
