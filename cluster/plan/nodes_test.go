package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/cluster/plan/loss"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// machines returns a store with so many drives on the nodes n1, n2, ..., which take turns in some zones.
func machines(zones int, perNode ...int) *topology.Topology {
	t := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, Groups: map[topology.GroupID]topology.Group{}}
	t.Protection.Store = topology.Level{Mode: topology.LevelAuto, Drives: 1, Nodes: true}
	for n, count := range perNode {
		for i := range count {
			id := testID(len(t.Drives) + 1)
			t.Drives[id] = topology.Drive{
				ID:    id,
				Node:  topology.NodeID(fmt.Sprint("n", n+1)),
				Zone:  topology.Zone(rune('a' + n%zones)),
				Path:  fmt.Sprint(i),
				State: topology.DriveActive,
			}
			t.Protection.Layout.Confirmed = append(t.Protection.Layout.Confirmed, id)
		}
	}
	return t
}

// step makes the next move of a group as the controller does, and returns it.
func step(t *topology.Topology, id topology.GroupID) Move {
	g := t.Groups[id]
	v := NewView(t, g.Replicas)
	v.Now, v.GraceMS = topology.TimeOf(1000), 1000
	v.Usable = func(id storage.DriveID) bool { return t.Drives[id].State == topology.DriveActive }
	for _, r := range g.Replicas {
		v.Members = append(v.Members, Member{Replica: r})
	}
	m := v.Next(id == topology.SystemGroup)
	g.Replicas = slices.DeleteFunc(slices.Clone(g.Replicas), func(r topology.Replica) bool { return r.ID == m.Remove || r.ID == m.As })
	if !m.Add.IsZero() {
		g.Replicas = append(g.Replicas, topology.Replica{ID: topology.ReplicaID(m.Add.String()), Drive: m.Add, Voter: !m.Follow})
	}
	for i, r := range g.Replicas {
		g.Replicas[i].Voter = r.Voter && r.ID != m.Demote
	}
	t.Groups[id] = g
	return m
}

func groupOn(drives ...int) (g topology.Group) {
	for _, n := range drives {
		g.Replicas = append(g.Replicas, topology.Replica{ID: topology.ReplicaID(testID(n).String()), Drive: testID(n), Voter: true})
	}
	return g
}

func votersOf(t *topology.Topology, replicas []topology.Replica) (drives []topology.Drive, perNode map[topology.NodeID]int) {
	perNode = map[topology.NodeID]int{}
	for _, r := range replicas {
		if d := t.Drives[r.Drive]; r.Voter {
			drives = append(drives, d)
			perNode[d.Node]++
		}
	}
	return drives, perNode
}

func nodesWithACopy(t *topology.Topology, id topology.GroupID) int {
	nodes := map[topology.NodeID]bool{}
	for _, r := range t.Groups[id].Replicas {
		nodes[t.Drives[r.Drive].Node] = true
	}
	return len(nodes)
}

// From any voters, and with the moves of the groups in any order, all groups end as safe as IdealReplicas says.
func TestVotersSpreadOverNodes(t *testing.T) {
	tier.Integration(t)
	for seed := range uint64(3000) {
		rng := rand.New(rand.NewPCG(seed, 2))
		perNode := make([]int, 2+rng.IntN(2)*rng.IntN(5))
		for i := range perNode {
			perNode[i] = 1 + rng.IntN(4)
		}
		top := machines(1+rng.IntN(3), perNode...)
		const groups = 3
		for id := range topology.GroupID(groups) {
			on := rng.Perm(len(top.Drives))[:1+rng.IntN(min(5, len(top.Drives)))]
			for i := range on {
				on[i]++
			}
			top.Groups[topology.SystemGroup+id] = groupOn(on...)
		}
		for quiet, steps := map[topology.GroupID]bool{}, 0; len(quiet) < groups; steps++ {
			id := topology.SystemGroup + topology.GroupID(rng.IntN(groups))
			before, _ := votersOf(top, top.Groups[id].Replicas)
			nodesBefore := nodesWithACopy(top, id)
			if quiet[id] = true; step(top, id) != (Move{}) {
				clear(quiet)
			}
			if nodesWithACopy(top, id) < min(nodesBefore, 2) {
				t.Fatalf("seed %d: drives %v: step %d leaves all copies on one node, want two nodes to keep one", seed, perNode, steps)
			}
			ideal, _ := votersOf(top, IdealReplicas(top, 0))
			if after, _ := votersOf(top, top.Groups[id].Replicas); len(after) < min(len(before), len(ideal)) || steps > 500 {
				t.Fatalf("seed %d: drives %v: step %d leads from %v to %v", seed, perNode, steps, before, after)
			}
		}
		ideal, _ := votersOf(top, IdealReplicas(top, 0))
		primary := Primary(top, placement.RemainingDrives(top))
		for id, g := range top.Groups {
			voters, onNode := votersOf(top, g.Replicas)
			got := majoritySurvives(voters)
			second := slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return top.Drives[r.Drive].Node != primary })
			switch {
			case len(voters) != len(ideal) || got != majoritySurvives(ideal):
				t.Fatalf("seed %d: drives %v: group %d has the voters %v, want as good as %v", seed, perNode, id, voters, ideal)
			case len(perNode) > 2 && !got.Node:
				t.Fatalf("seed %d: drives %v: a node has the majority of group %d: %v", seed, perNode, id, onNode)
			case len(perNode) == 2 && (onNode[primary] <= len(voters)/2 || !second):
				t.Fatalf("seed %d: drives %v: group %d has %v, want a majority on %s and a replica on the other node", seed, perNode, id, g.Replicas, primary)
			}
		}
	}
}

func TestVoterMovesOverNodesKeepTheQuorum(t *testing.T) {
	change := func(fn func(*topology.Drive), drives ...int) func(*topology.Topology) {
		return func(t *topology.Topology) {
			for _, n := range drives {
				d := t.Drives[testID(n)]
				fn(&d)
				t.Drives[d.ID] = d
			}
		}
	}
	down := func(sinceMS int64, drives ...int) func(*topology.Topology) {
		return change(func(d *topology.Drive) { d.State, d.DownSinceMS = topology.DriveDown, sinceMS }, drives...)
	}
	follower := func(t *topology.Topology) {
		g := groupOn(1, 2)
		g.Replicas[1].Voter = false
		t.Groups[topology.FirstRange] = g
	}
	for name, c := range map[string]struct {
		perNode, voters []int
		change          func(*topology.Topology)
		want            string
	}{
		"one node has most drives":            {[]int{4, 1, 1}, []int{1, 2, 3, 5, 6}, nil, "[-1 -2]"},
		"a removal would stop the group":      {[]int{4, 1, 1}, []int{1, 2, 3, 5, 6}, down(999, 5, 6), "[]"},
		"an outage gives no node a majority":  {[]int{3, 3, 3}, []int{1, 2, 4, 5, 7}, down(0, 7, 8, 9), "[]"},
		"a second machine joins":              {[]int{1, 1}, []int{1}, nil, "[follow 2]"},
		"the majority stays after a recovery": {[]int{1, 1}, []int{2}, nil, "[follow 1]"},
		"a larger machine joins":              {[]int{1, 2}, []int{1}, nil, "[+2 +3]"},
		"a witness is not the primary": {
			[]int{1, 2}, []int{1}, change(func(d *topology.Drive) { d.Label = topology.MetaLabel }, 2, 3), "[follow 2]",
		},
		"the second machine keeps its only copy": {[]int{1, 1, 1}, []int{1}, follower, "[promote 2 +3]"},
		"it also keeps it without a level": {[]int{1, 1, 1}, []int{1}, func(t *topology.Topology) {
			follower(t)
			t.Protection.Store = topology.Level{}
		}, "[promote 2 +3]"},
	} {
		t.Run(name, func(t *testing.T) {
			top := machines(1, c.perNode...)
			top.Groups[topology.SystemGroup], top.Groups[topology.FirstRange] = groupOn(c.voters...), groupOn(c.voters...)
			if c.change != nil {
				c.change(top)
			}
			var moves []string
			for range 10 {
				before := top.Groups[topology.FirstRange].Replicas
				switch m := step(top, topology.FirstRange); {
				case m.Remove != "":
					moves = append(moves,
						fmt.Sprint("-", before[slices.IndexFunc(before, func(r topology.Replica) bool { return r.ID == m.Remove })].Drive[15]))
				case m.Follow:
					moves = append(moves, fmt.Sprint("follow ", m.Add[15]))
				case m.As != "":
					moves = append(moves, fmt.Sprint("promote ", m.Add[15]))
				case !m.Add.IsZero():
					moves = append(moves, fmt.Sprint("+", m.Add[15]))
				}
			}
			if got := fmt.Sprint(moves); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func TestRangesMergeWithFollowersOnlyOnTwoNodes(t *testing.T) {
	for _, two := range []bool{true, false} {
		l := Loads{Drives: machines(1, 1, 1).Drives, MayLead: func(storage.DriveID) bool { return true }, Threshold: 100, TwoNodes: two}
		for i := range 2 {
			g := groupOn(1, 2)
			g.ID, g.Replicas[1].Voter = topology.FirstRange+topology.GroupID(i), false
			l.Ranges = append(l.Ranges, RangeLoad{Group: g, Leader: "n1", Unused: true})
		}
		if steps := l.Steps(); (len(steps) == 1 && steps[0].Merge != 0) != two {
			t.Errorf("two nodes: %v: the steps are %v", two, steps)
		}
	}
}

func TestUpgradedStoreKeepsItsVotersUntilItHasALevel(t *testing.T) {
	witness := machines(1, 3, 1, 1)
	d := witness.Drives[testID(5)]
	d.Label = topology.MetaLabel
	witness.Drives[d.ID] = d
	for want, top := range map[int]*topology.Topology{5: machines(1, 3, 1, 1), 3: witness, 2: machines(1, 1, 1)} {
		top.Protection = topology.Protection{}
		if got := IdealReplicas(top, 0); len(got) != want {
			t.Errorf("%d drives get the replicas %v, want %d", len(top.Drives), got, want)
		}
	}
}

func majoritySurvives(voters []topology.Drive) placement.Survival {
	q := loss.Quorum{Need: len(voters)/2 + 1}
	for _, d := range voters {
		q.Copies = append(q.Copies, loss.Copy{{Disks: []string{d.ID.String()}, Machine: string(d.Node), Zone: d.Zone}})
	}
	return loss.Metadata(q, q.Copies).Tolerance()
}
