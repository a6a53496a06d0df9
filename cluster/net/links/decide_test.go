package links

import (
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/seed"
)

// store returns six drives with 3+3 and five voters, spread over nodes whose first letter is their zone.
func store(names ...topology.NodeID) *topology.Topology {
	t := &topology.Topology{Nodes: map[topology.NodeID]topology.Node{}, Drives: map[storage.DriveID]topology.Drive{}}
	pg, group := topology.PG{Scheme: storage.Scheme{K: 3, M: 3}, Class: storage.Standard}, topology.Group{}
	for i := range 6 {
		id, node := storage.DriveID{byte(i + 1)}, names[i%len(names)]
		t.Nodes[node] = topology.Node{ID: node, Zone: topology.Zone(node[:1]), State: topology.NodeActive}
		t.Drives[id] = topology.Drive{ID: id, Node: node, Zone: t.Nodes[node].Zone, State: topology.DriveActive}
		pg.Drives, group.Replicas = append(pg.Drives, id), append(group.Replicas, topology.Replica{Drive: id, Voter: i < 5})
	}
	t.PGs, t.Groups = map[storage.PGID]topology.PG{1: pg}, map[topology.GroupID]topology.Group{1: group}
	return t
}

// record commits a decision, and lets readmitted nodes come up.
func record(t *topology.Topology, excluded Nodes) {
	for id, n := range t.Nodes {
		if excluded[id] {
			n.State, n.Exclusion = topology.NodeDown, &topology.Exclusion{Count: 1}
		} else if n.Exclusion != nil {
			n.State, n.Exclusion = topology.NodeActive, nil
		}
		t.Nodes[id] = n
	}
}

func setOf(names ...topology.NodeID) Nodes {
	set := Nodes{}
	for _, id := range names {
		set[id] = true
	}
	return set
}

func blocked(from, to topology.NodeID) topology.LinkFault {
	return topology.LinkFault{From: from, To: to, State: topology.LinkBlocked}
}

func covers(set Nodes, faults []topology.LinkFault) bool {
	return !slices.ContainsFunc(faults, func(f topology.LinkFault) bool { return !set[f.From] && !set[f.To] })
}

func inOneZone(set Nodes) bool {
	names := slices.Sorted(maps.Keys(set))
	return len(names) == 0 || names[0][0] == names[len(names)-1][0]
}

func TestEverySetOfFaultyLinksGetsTheSmallestExclusion(t *testing.T) {
	for _, names := range [][]topology.NodeID{{"a1", "b1", "c1"}, {"a1", "a2", "b1", "b2", "c1", "c2"}} {
		var all []topology.LinkFault
		var allowed []Nodes
		for i, a := range names {
			for _, b := range names[i:] {
				if a[0] == b[0] {
					allowed = append(allowed, setOf(a, b))
				}
				if a != b {
					all = append(all, blocked(a, b))
				}
			}
		}
		slices.SortFunc(allowed, func(a, b Nodes) int { return len(a) - len(b) })
		f := Facts{Topology: store(names...), Running: setOf(names...)}
		for mask := uint(1); mask < 1<<len(all); mask++ {
			f.Faults, f.Leader = nil, names[int(mask)%len(names)]
			for m := mask; m != 0; m &= m - 1 {
				f.Faults = append(f.Faults, all[bits.TrailingZeros(m)])
			}
			want := 0
			if i := slices.IndexFunc(allowed, func(set Nodes) bool { return covers(set, f.Faults) }); i >= 0 {
				want = len(allowed[i])
			}
			if got := Decide(f).Excluded; len(got) != want || want > 0 && !covers(got, f.Faults) || !inOneZone(got) {
				t.Fatalf("the faults %v exclude %v, want %d nodes of one zone that cover them", f.Faults, got, want)
			}
		}
	}
}

func TestDecisionsAreSafeAndComeToRest(t *testing.T) {
	rng := rand.New(rand.NewPCG(seed.Of(t), 0))
	names := []topology.NodeID{"a1", "a2", "b1", "b2", "c1", "c2"}
	top := store(names...)
	for range 3000 {
		f := Facts{Topology: top, Leader: names[rng.IntN(6)], Running: setOf(names...), Silent: Nodes{}}
		for range rng.IntN(4) {
			ends := rng.Perm(6)
			f.Faults = append(f.Faults, blocked(names[ends[0]], names[ends[1]]))
		}
		for range rng.IntN(4) - 1 {
			dead := names[rng.IntN(6)]
			f.Silent[dead] = true
			delete(f.Running, dead)
		}
		for step, hold := 0, rng.IntN(2) == 0; ; step++ {
			if hold {
				f.Held = Excluded(top)
			}
			got := Decide(f).Excluded
			left := count(names, func(id topology.NodeID) bool { return !got[id] && !f.Silent[id] })
			if !inOneZone(got) || len(got) > 0 && left < 3 || step > 3 {
				t.Fatalf("step %d for %+v excludes %v, want a stable set in one zone that leaves k shards", step, f, got)
			}
			if maps.Equal(got, Excluded(top)) {
				break
			}
			record(top, got)
		}
	}
}

func TestCutLinkSparesTheLeader(t *testing.T) {
	for leader, want := range map[topology.NodeID]topology.NodeID{"a1": "c1", "c1": "a1"} {
		d := Decide(Facts{Topology: store("a1", "b1", "c1"), Leader: leader, Faults: []topology.LinkFault{blocked("a1", "c1")}})
		if !maps.Equal(d.Excluded, setOf(want)) {
			t.Errorf("%s leads and excludes %v, want %s", leader, d.Excluded, want)
		}
	}
}

func TestLeaderHandsOverIfItsLinksKeepANodeDown(t *testing.T) {
	f := Facts{Topology: store("a1", "b1", "c1"), Leader: "a1", Silent: setOf("b1"), Faults: []topology.LinkFault{blocked("a1", "c1")}}
	for _, f.Running = range []Nodes{nil, setOf("b1")} {
		if d := Decide(f); len(d.Excluded) > 0 || d.HandOver != f.Running["b1"] {
			t.Errorf("running %v: got %+v, want no exclusion, and a hand-over only if b1 runs", f.Running, d)
		}
	}
}

func TestNewLeaderKeepsAnExclusionWhileReportsAreMissing(t *testing.T) {
	top := store("a1", "a2", "b1", "b2", "c1", "c2")
	top.PGs[2] = topology.PG{Scheme: storage.Scheme{K: 4, M: 2}, Drives: top.PGs[1].Drives}
	record(top, setOf("b1", "b2"))
	for _, f := range []Facts{{}, {Running: setOf("b1", "b2"), Faults: []topology.LinkFault{blocked("c1", "b1"), blocked("c1", "b2")}}} {
		f.Topology, f.Held = top, Excluded(top)
		if got := Decide(f).Excluded; !maps.Equal(got, f.Held) {
			t.Errorf("the faults %v exclude %v, want zone b as before", f.Faults, got)
		}
	}
}

func TestFailedDriveStopsAnExclusionOnlyIfWritesWouldLoseRedundancy(t *testing.T) {
	top := store("a1", "b1", "c1")
	failed := top.Drives[storage.DriveID{4}]
	failed.State = topology.DriveDown
	top.Drives[failed.ID] = failed
	f := Facts{Topology: top, Leader: "b1", Faults: []topology.LinkFault{blocked("a1", "c1"), blocked("b1", "c1")}}
	if got := Decide(f).Excluded; !maps.Equal(got, setOf("c1")) {
		t.Errorf("%v are excluded, want c1: three drives allow a narrower scheme", got)
	}

	for _, id := range []storage.DriveID{{2}, {5}} { // b1 becomes a witness
		d := top.Drives[id]
		d.Label = topology.MetaLabel
		top.Drives[id] = d
	}
	top.PGs[1] = topology.PG{Scheme: storage.Scheme{K: 1, M: 2}, Class: storage.Standard, Drives: []storage.DriveID{{1}, {3}, {4}}}
	if got := Decide(f).Excluded; len(got) > 0 {
		t.Errorf("%v are excluded, want none: one drive would remain", got)
	}
	if got := Unreachable(f); !maps.Equal(got, setOf("c1")) {
		t.Errorf("%v must hand over their groups, want c1", got)
	}
}

func TestCutLinkSparesTheEndThatHasTheData(t *testing.T) {
	top := store("a1", "b1", "c1")
	pg := top.PGs[1]
	pg.Epoch, pg.DirtySince = 5, []storage.Epoch{2, 0, 4, 2, 0, 4} // a1 was away first, and could not catch up
	top.PGs[1] = pg
	f := Facts{Topology: top, Leader: "a1", Running: setOf("a1", "b1", "c1"), Faults: []topology.LinkFault{blocked("a1", "c1")}}
	record(top, setOf("c1"))
	for range 3 {
		f.Held = Excluded(top)
		record(top, Decide(f).Excluded)
	}
	if got := Excluded(top); !maps.Equal(got, setOf("a1")) {
		t.Errorf("%v are excluded, want a1", got)
	}
}
