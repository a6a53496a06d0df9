package overview

import (
	"slices"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func setDown(top *topology.Topology, node topology.NodeID) {
	n := top.Nodes[node]
	n.State = topology.NodeDown
	top.Nodes[node] = n
	for id, d := range top.Drives {
		if d.Node == node {
			d.State = topology.DriveDown
			top.Drives[id] = d
		}
	}
}

func setLeaving(top *topology.Topology, node topology.NodeID) {
	n := top.Nodes[node]
	n.Leaving = true
	top.Nodes[node] = n
}

func TestStatusSaysWhatBlocksARemoval(t *testing.T) {
	const plenty = 400 << 20
	for name, c := range map[string]struct {
		zones []int
		free  int64
		down  []topology.NodeID
		lost  int64
		want  string
		stuck bool
	}{
		"nothing":            {[]int{3, 2, 2}, plenty, nil, 0, "are being moved", false},
		"nothing, rewritten": {[]int{1, 1, 1}, plenty, nil, 0, "is rewritten", false},
		"a full zone":        {[]int{3, 2, 2}, 10 << 20, nil, 0, "the other drives of zone a have no space for", true},
		"a full store":       {[]int{1, 2, 2}, 1 << 20, []topology.NodeID{"a1"}, 0, "first join a replacement in zone a", true},
		"a dead drive":       {[]int{1, 1}, plenty, []topology.NodeID{"b1"}, 0, "it waits for drive b1:/mnt/b1, which is down", true},
		"last copies":        {[]int{1, 1}, plenty, []topology.NodeID{"a1", "b1"}, 0, "'cairn cluster leave a1 --lost'", true},
		"lost objects":       {[]int{3, 2, 2}, plenty, nil, 2, "lost objects cannot be moved, and the store has 2", true},
	} {
		top, rows := yard(t, c.free, c.zones...)
		setLeaving(top, "a1")
		for _, node := range c.down {
			setDown(top, node)
		}
		s := &status.Status{Drives: rows, Nodes: []status.Node{{Name: "a1"}}, Redundancy: status.Redundancy{LostObjects: c.lost}}
		if c.lost > 0 {
			s.Redundancy.LostGroups = []uint32{0}
		}
		AddRemovals(top, RemovalSources{
			Load: func() placement.Load { return loadOf(top, rows) }, Undecided: func(*plan.Removal) bool { return false },
		}, s)
		if r := s.Removals[0]; r.Stuck != c.stuck || !strings.Contains(r.Why, c.want) || s.Nodes[0].Trouble != "leaving: "+r.Why {
			t.Errorf("%s: got %+v and the node's trouble %q, want %q and stuck=%v", name, r, s.Nodes[0].Trouble, c.want, c.stuck)
		}
	}
}

func TestLostObjectsBlockOnlyTheRemovalOfTheirDrives(t *testing.T) {
	top, rows := yard(t, 400<<20, 3, 2, 2)
	setLeaving(top, "a1")
	seen := map[bool]bool{}
	for id, pg := range top.PGs {
		want := slices.ContainsFunc(pg.Drives, func(d storage.DriveID) bool { return top.Drives[d].Node == "a1" })
		s := &status.Status{Drives: rows}
		lost := &DamageReport{Lost: []LostChunk{{PG: uint32(id)}}}
		AddDamage(top, map[topology.NodeID]*NodeReport{"b1": {Damage: lost}}, func(storage.BucketID) string { return "photos" }, s)
		AddRemovals(top, RemovalSources{Load: func() placement.Load { return loadOf(top, rows) }}, s)
		if seen[want] = true; s.Removals[0].Stuck != want {
			t.Errorf("with a lost object in group %d, got %+v, want stuck=%t", id, s.Removals[0], want)
		}
	}
	if len(seen) != 2 {
		t.Error("want groups with and without the node")
	}
}

func TestPlanWarnsOfLastCopiesOnlyIfTheirClassHasObjects(t *testing.T) {
	top, rows := yard(t, 400<<20, 1, 1)
	setDown(top, "a1")
	setDown(top, "b1")
	for class, want := range map[string]bool{"STANDARD": true, "GLACIER": false} {
		s := &status.Status{Drives: rows, Usage: status.Usage{Classes: []status.ClassUsage{{Class: class, Objects: 1}}}}
		p := PlanRemoval(top, s, loadOf(top, rows), 0, []plan.Removal{plan.NodeRemoval(top, "a1")})
		if got := strings.Contains(strings.Join(p.Risks, "\n"), "--lost"); got != want {
			t.Errorf("with objects in %s, got the risks %q, want a mention of --lost: %v", class, p.Risks, want)
		}
	}
}

func TestRefusalDoesNotAdviseASuccessorThatWouldWaitForTheRemoval(t *testing.T) {
	top, rows := yard(t, 1<<20, 1, 2, 2)
	setDown(top, "a1")
	id := storage.PGID(len(top.PGs) + 1)
	top.PGs[id] = topology.PG{
		ID: id, Class: storage.OnezoneIA, Scheme: storage.Scheme{K: 1}, Drives: plan.NodeRemoval(top, "a1").Drives,
		Previous: make([]storage.DriveID, 1), DirtySince: make([]storage.Epoch, 1),
	}
	for class, want := range map[string]bool{"ONEZONE_IA": true, "STANDARD": false} {
		s := &status.Status{Drives: rows, Usage: status.Usage{Classes: []status.ClassUsage{{Class: class, Objects: 1}}}}
		p := PlanRemoval(top, s, loadOf(top, rows), 0, []plan.Removal{plan.NodeRemoval(top, "a1")})
		if !p.Final || strings.Contains(strings.Join(p.Refused, "\n"), "replacement in zone a under another name") != want {
			t.Errorf("with objects in %s, got %q, want a final refusal that asks for another name: %v", class, p.Refused, want)
		}
	}
}

func TestPlanToGiveUpNamesWhatMayBeLost(t *testing.T) {
	top, rows := yard(t, 400<<20, 1, 1)
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "BLOCKED BY:  node a1 is not down"},
		{func() { setDown(top, "a1") }, "BLOCKED BY:  node a1 is not being removed"},
		{func() { setLeaving(top, "a1") }, "gives up:    nothing"},
		{func() { setDown(top, "b1") }, "gives up:    objects in " + string(storage.Standard) + " may be lost"},
	} {
		step.change()
		var out strings.Builder
		p := PlanGiveUp(top, &status.Status{Drives: rows}, loadOf(top, rows), []plan.Removal{plan.NodeRemoval(top, "a1")})
		if show.RemovalPlan(&out, &p); !strings.Contains(out.String(), step.want) {
			t.Errorf("got %q, want %q", out.String(), step.want)
		}
	}
}
