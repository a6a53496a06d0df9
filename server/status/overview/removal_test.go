package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// yard returns a store of nodes "a1", "a2", "b1", ... with one drive each. All have the same free space, and 60 MiB of
// shards.
func yard(t *testing.T, free int64, perZone ...int) (*topology.Topology, []status.Drive) {
	top := &topology.Topology{
		Format: topology.FormatNewest, Nodes: map[topology.NodeID]topology.Node{}, Drives: map[storage.DriveID]topology.Drive{},
		PGs: map[storage.PGID]topology.PG{},
	}
	var rows []status.Drive
	for z, n := range perZone {
		for i := range n {
			node, zone := topology.NodeID(fmt.Sprintf("%c%d", 'a'+z, i+1)), topology.Zone(rune('a'+z))
			d := topology.Drive{
				ID: storage.DriveID{byte(z + 1), byte(i + 1)}, Node: node, Zone: zone, Path: "/mnt/" + string(node), State: topology.DriveActive,
			}
			top.Nodes[node] = topology.Node{ID: node, Zone: zone, State: topology.NodeActive}
			top.Drives[d.ID] = d
			rows = append(rows, status.Drive{ID: d.ID.String(), Node: string(node), Zone: string(zone), Path: d.Path,
				BytesTotal: 1 << 30, BytesFree: free, BytesLive: 60 << 20})
		}
	}
	for _, small := range []bool{false, true} {
		plan, err := placement.PlanFor(top.Protection, storage.Standard, top.SortedDrives(), small)
		if err != nil {
			t.Fatal(err)
		}
		for _, pg := range placement.BuildPGs(plan, top.SortedDrives(), 100) {
			pg.ID = storage.PGID(len(top.PGs) + 1)
			pg.Previous, pg.DirtySince = make([]storage.DriveID, len(pg.Drives)), make([]storage.Epoch, len(pg.Drives))
			top.PGs[pg.ID] = pg
		}
	}
	return top, rows
}

// loadOf returns the load in which each drive that reports has spread its shards over its groups.
func loadOf(top *topology.Topology, rows []status.Drive) placement.Load {
	load := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
	for _, row := range rows {
		id, sizes := DriveID(top, row.ID), map[storage.PGID]int64{}
		if row.BytesTotal == 0 || !plan.IsUp(top, id) {
			continue
		}
		for _, pg := range top.PGs {
			if slices.Contains(pg.Drives, id) {
				sizes[pg.ID] = 0
			}
		}
		for pg := range sizes {
			sizes[pg] = row.BytesLive / int64(len(sizes))
		}
		load.Spaces[id], load.Sizes[id] = placement.Space{Total: row.BytesTotal, Free: row.BytesFree}, sizes
	}
	return load
}

// TestPlanLeave: a plan reports whether the remaining drives can hold the data of the removed ones, and what is less
// safe meanwhile.
func TestPlanLeave(t *testing.T) {
	const plenty = 400 << 20
	final := func(p *status.RemovalPlan) bool { return p.Final }
	for name, c := range map[string]struct {
		zones   []int
		free    int64
		who     []topology.NodeID
		change  func(*topology.Topology, []status.Drive)
		refused string // start of the reason; "": none
		weaker  bool
		check   func(p *status.RemovalPlan) bool
	}{
		"another drive takes it": {[]int{3, 2, 2}, plenty, []topology.NodeID{"a1"}, nil, "", false, func(p *status.RemovalPlan) bool {
			return p.Moved > 0 && p.Rewritten == 0 && p.Bytes > 50<<20 && p.Bytes <= 60<<20 && p.Seconds > 0.4 && !p.Final
		}},
		"the zone is full": {[]int{3, 2, 2}, 10 << 20, []topology.NodeID{"a1"}, nil,
			"the other drives of zone a have no space for", false, final},
		"the zone does not answer": {[]int{3, 2, 2}, 10 << 20, []topology.NodeID{"a1"},
			func(_ *topology.Topology, rows []status.Drive) { rows[1].BytesTotal, rows[2].BytesTotal = 0, 0 }, "", false, nil},
		"no other drive": {[]int{2, 2, 2}, plenty, []topology.NodeID{"a1"}, nil, "", false, func(p *status.RemovalPlan) bool {
			return p.Rewritten > 0 && p.Bytes > 60<<20
		}},
		"a zone leaves": {[]int{2, 2, 2}, plenty, []topology.NodeID{"c1", "c2"}, nil, "", true,
			func(p *status.RemovalPlan) bool { return len(p.Who) == 2 && p.Moved == 0 }},
		"a zone leaves, nowhere to": {[]int{2, 2, 2}, 20 << 20, []topology.NodeID{"c1", "c2"}, nil, "the data would take", true, final},
		"a zone leaves, and it barely fits": {[]int{1, 1, 1}, 2 << 20, []topology.NodeID{"c1"}, nil, "the data would take 9", true,
			func(p *status.RemovalPlan) bool { return !p.Final }},
		"a lost node has no replacement": {[]int{1, 2, 2}, 1 << 20, []topology.NodeID{"a1"},
			func(top *topology.Topology, _ []status.Drive) { setDown(top, "a1") }, "the data would take", true, final},
		"the last one": {[]int{1}, plenty, []topology.NodeID{"a1"}, nil, "no drive would be left", false, final},
		"the others tell what it had": {[]int{3, 2, 2}, plenty, []topology.NodeID{"a1"}, func(top *topology.Topology, rows []status.Drive) {
			rows[0].BytesTotal = 0
			d := top.Drives[storage.DriveID{1, 1}]
			d.State = topology.DriveDown
			top.Drives[d.ID] = d
		}, "", false, func(p *status.RemovalPlan) bool {
			return len(p.Unknown) == 0 && p.Bytes > 45<<20 && len(p.Risks) == 1 && strings.Contains(p.Risks[0], "is down")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			top, rows := yard(t, c.free, c.zones...)
			if c.change != nil {
				c.change(top, rows)
			}
			var all []plan.Removal
			for _, n := range c.who {
				all = append(all, plan.NodeRemoval(top, n))
			}
			p := PlanRemoval(top, &status.Status{Drives: rows}, loadOf(top, rows), 0, all)
			if (c.refused == "") != (len(p.Refused) == 0) || !strings.HasPrefix(strings.Join(p.Refused, "; "), c.refused) || (len(p.Weaker) > 0) != c.weaker || c.check != nil && !c.check(&p) {
				t.Errorf("%+v", p)
			}
			testkit.Excerpts(t)("cairn: " + strings.Join(p.Refused, "; "))
			for _, d := range top.Drives {
				if d.Leaving {
					t.Error("the plan is carried out")
				}
			}
		})
	}
}

// TestLeavers: the error for a wrong name suggests the correct one.
func TestLeavers(t *testing.T) {
	top, rows := yard(t, 1<<30, 2, 1)
	rows = append(rows, status.Drive{Path: "/mnt/strange", Trouble: "holds a drive of another store"})
	for _, k := range []struct {
		who  status.RemovalTarget
		want string // of the drives and nodes to remove, or of the error
	}{
		{status.RemovalTarget{Node: "a2"}, "node a2"},
		{status.RemovalTarget{Zone: "a"}, "node a1, node a2"},
		{status.RemovalTarget{Drive: "/mnt/a1"}, "drive a1:/mnt/a1"},
		{status.RemovalTarget{Node: "b1", Drive: "/mnt/b1"}, "drive b1:/mnt/b1"},
		{status.RemovalTarget{Node: "b1", Drive: "02010000"}, "drive b1:/mnt/b1"},
		{status.RemovalTarget{Node: "b1", Drive: "b1"}, "drive b1:/mnt/b1"},
		{status.RemovalTarget{Node: "a9"}, `node "a9" is not in this cluster: there are a1, a2, b1`},
		{status.RemovalTarget{Zone: "c"}, `no node is in zone "c": there are a, b`},
		{status.RemovalTarget{Node: "b1", Drive: "/mnt/b2"}, `did you mean /mnt/b1?`},
		{status.RemovalTarget{Drive: "/x"}, `node a1 has no drive at "/x": there are /mnt/a1`},
		{status.RemovalTarget{Drive: "/mnt/strange"}, "no drive of this store is at /mnt/strange: holds a drive of another store"},
	} {
		all, err := ResolveRemovals(top, "a1", true, rows, k.who)
		var names []string
		for _, l := range all {
			names = append(names, l.Name)
		}
		if got := strings.Join(names, ", "); err == nil && got != k.want || err != nil && !strings.Contains(err.Error(), k.want) {
			t.Errorf("%+v: %q %v, want %q", k.who, got, err, k.want)
		}
	}
	for who, want := range map[status.RemovalTarget]string{{Node: "a1"}: "cairn drive retire", {Node: "b7", Drive: "/x"}: "specify only the drive's directory"} {
		if _, err := ResolveRemovals(top, "node-1", false, rows, who); err == nil || !strings.Contains(err.Error(), want) {
			t.Error(who, err)
		}
	}
}

// TestPlanRetireToTwoDrives: a single-node store has a metadata replica on each of two drives.
func TestPlanRetireToTwoDrives(t *testing.T) {
	top, rows := yard(t, 400<<20, 3)
	top.Nodes = nil
	for id, d := range top.Drives {
		d.Node = "node-1"
		top.Drives[id] = d
	}
	p := PlanRemoval(top, &status.Status{Drives: rows}, placement.Load{}, 0, []plan.Removal{plan.DriveRemoval(top.Drives[storage.DriveID{1, 1}])})
	if strings.Contains(strings.Join(p.Weaker, "\n"), "one copy") || len(p.Refused) > 0 {
		t.Errorf("%+v", p)
	}
}

func TestRemovalIsJudgedOnTheDrivesThatAreUp(t *testing.T) {
	for name, c := range map[string]struct {
		drivesEach int
		nodes      []string
		down       []byte
		retired    byte
		refused    bool
	}{
		"the working half of a mirror":  {2, []string{"a1"}, []byte{1}, 2, true},
		"the failed half of a mirror":   {2, []string{"a1"}, []byte{1}, 1, false},
		"one of two working drives":     {3, []string{"a1"}, []byte{1}, 2, true},
		"one of three working drives":   {4, []string{"a1"}, []byte{1}, 2, false},
		"one of two failed drives":      {3, []string{"a1"}, []byte{1, 2}, 2, false},
		"the other machine would lead":  {3, []string{"a1", "a2"}, []byte{4, 5, 6}, 1, true},
		"one of two working machines":   {1, []string{"a1", "a2", "a3"}, []byte{3}, 2, false},
		"other drives can take a voter": {9, []string{"a1"}, []byte{1, 2}, 3, false},
	} {
		s := newJudgedStore(t, c.drivesEach, c.nodes...)
		s.setLevel(topology.Level{Mode: topology.LevelAuto, Drives: 1 + c.drivesEach/9, Nodes: len(c.nodes) > 1})
		top := s.Evidence.Topology
		for _, n := range c.down {
			s.Drives[n-1].State = "down"
		}
		p := PlanRemoval(top, &s.Status, s.filled(0), 0, []plan.Removal{plan.DriveRemoval(top.Drives[storage.DriveID{c.retired}])})
		if p.Final != c.refused || len(p.Refused) > 0 != c.refused {
			t.Errorf("%s: got the refusals %q, want some: %v", name, p.Refused, c.refused)
		}
		if !slices.Equal(c.down, []byte{c.retired}) && (len(p.Weaker) == 0 || !strings.HasSuffix(p.Weaker[0], " down: No drive may fail.")) {
			t.Errorf("%s: got %q, want what may fail while drives are down", name, p.Weaker)
		}
	}
}
