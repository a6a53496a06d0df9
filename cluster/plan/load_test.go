package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

// loadModel carries out steps on a store whose ranges have a known load.
type loadModel struct {
	Loads
	t      *testing.T
	rnd    *rand.Rand
	drives []topology.Drive
	last   topology.GroupID
}

// newLoadModel returns nodes in three zones, with two drives each, and one range with the given load.
func newLoadModel(t *testing.T, nodes int, writes, reads float64) *loadModel {
	m := &loadModel{t: t, rnd: rand.New(rand.NewPCG(uint64(nodes), 1)), last: topology.FirstRange}
	m.Loads = Loads{Drives: map[storage.DriveID]topology.Drive{}, MayLead: func(storage.DriveID) bool { return true }, Threshold: 1000}
	for i := range 2 * nodes {
		n := i % nodes
		d := topology.Drive{
			ID: storage.DriveID{byte(i + 1)}, Node: topology.NodeID(fmt.Sprint("n", n)), Zone: topology.Zone(fmt.Sprint(n % 3)),
			State: topology.DriveActive,
		}
		m.Drives[d.ID], m.drives = d, append(m.drives, d)
	}
	r := RangeLoad{ID: m.last, Writes: writes, Reads: reads, Divisible: true, Sustained: true}
	for _, id := range ChooseVoters(m.drives, 0, false) {
		r.Replicas, r.Leader = append(r.Replicas, voterOn(id)), m.Drives[id].Node
	}
	m.Ranges = []RangeLoad{r}
	return m
}

func voterOn(id storage.DriveID) topology.Replica {
	return topology.Replica{ID: topology.ReplicaID(id.String()), Drive: id, Voter: true}
}

// settle carries out steps until there are none, and returns their number.
func (m *loadModel) settle() (done int) {
	m.t.Helper()
	for {
		for i := range m.Ranges { // only the order of bounds matters
			m.Ranges[i].Bounds = topology.Bounds{
				Start: topology.Pos{Bucket: storage.BucketID(i)}, End: topology.Pos{Bucket: storage.BucketID(i + 1)},
			}
		}
		steps := m.Steps()
		if len(steps) == 0 {
			return done
		}
		if done += len(steps); done > 2000 {
			m.t.Fatalf("the steps do not end: %+v", steps)
		}
		for _, s := range steps {
			m.do(s)
		}
	}
}

func (m *loadModel) do(s Step) {
	i := slices.IndexFunc(m.Ranges, func(r RangeLoad) bool { return r.ID == s.Group })
	r := &m.Ranges[i]
	if s.Lead.ID != "" {
		if !r.on(s.Lead.Drive) {
			m.t.Fatalf("%+v: the leader is no voter", s)
		}
		r.Leader = m.Drives[s.Lead.Drive].Node
	}
	switch {
	case s.Split != 0:
		share, child := s.Split+0.02*m.rnd.NormFloat64(), *r // the error of a sample
		m.last++
		child.ID, child.Writes, child.Reads = m.last, r.Writes*(1-share), r.Reads*(1-share)
		r.Writes, r.Reads = r.Writes*share, r.Reads*share
		m.Ranges = slices.Insert(m.Ranges, i+1, child)
	case s.Swap != Swap{}:
		m.swap(r, s.Swap)
	case s.Merge != 0:
		if next := &m.Ranges[i+1]; next.ID != s.Merge ||
			slices.ContainsFunc(r.Replicas, func(v topology.Replica) bool { return !next.on(v.Drive) }) {
			m.t.Fatalf("%+v: the ranges cannot merge", s)
		}
		r.Fill += m.Ranges[i+1].Fill
		m.Ranges = slices.Delete(m.Ranges, i+1, i+2)
	}
}

// swap makes the moves that the controller would make.
func (m *loadModel) swap(r *RangeLoad, s Swap) {
	v := View{Drives: m.drives, Usable: m.MayLead, Swap: s}
	for _, rep := range r.Replicas {
		v.Members = append(v.Members, Member{Replica: rep})
	}
	add := v.Next(false)
	v.Members = append(v.Members, Member{Replica: voterOn(s.To)})
	remove := v.Next(false)
	v.Members = slices.DeleteFunc(v.Members, func(o Member) bool { return o.Drive == s.From })
	if then := v.Next(false); add.Add != s.To || remove.Remove != voterOn(s.From).ID || then != (Move{}) || m.Drives[s.From].Node == r.Leader {
		m.t.Fatalf("swap %v with leader %s: moves %+v, %+v, %+v", s, r.Leader, add, remove, then)
	}
	r.Replicas = nil
	for _, o := range v.Members {
		r.Replicas = append(r.Replicas, o.Replica)
	}
}

// peak returns the greatest value as a multiple of the mean of all nodes.
func peak(values map[topology.NodeID]float64, nodes int) float64 {
	var most, sum float64
	for _, v := range values {
		most, sum = max(most, v), sum+v
	}
	return most * float64(nodes) / sum
}

func TestLoadSpreadsAndRangesMergeAgain(t *testing.T) {
	for _, nodes := range []int{3, 6, 7, 12} {
		for _, mix := range [][2]float64{{1, 0}, {0.5, 2}, {0, 4}} {
			m := newLoadModel(t, nodes, mix[0]*2000*float64(nodes), mix[1]*2000*float64(nodes))
			steps, b := m.settle(), newLoadPlanner(&m.Loads)
			led, applied := peak(b.led, nodes), peak(b.applied, nodes)
			t.Logf("%d nodes, mix %v: %d steps, %d ranges, busiest leader %.2f, follower %.2f", nodes, mix, steps, len(m.Ranges), led, applied)
			if led > 1.3 || applied > 1.3 || len(m.Ranges) > 2*nodes {
				t.Error("the load is uneven, or there are too many ranges")
			}

			exact := slices.Clone(m.Ranges)
			for i := range m.Ranges {
				m.Ranges[i].Writes *= 1 + 0.04*(m.rnd.Float64()-0.5)
			}
			m.settle() // noise may push a node over the limit once, but nothing moves back without it
			for i := range m.Ranges {
				if len(m.Ranges) == len(exact) {
					m.Ranges[i].Writes = exact[i].Writes
				}
			}
			if n := m.settle(); n > 0 {
				t.Errorf("%d steps after the noise has ended", n)
			}

			for i := range m.Ranges {
				r := &m.Ranges[i]
				r.Writes, r.Reads, r.Unused = 0, 0, true
			}
			if m.settle(); len(m.Ranges) != 1 {
				t.Errorf("%d idle ranges remain", len(m.Ranges))
			}
		}
	}
}

func TestLoadCausesNoStepThatCannotHelp(t *testing.T) {
	for name, change := range map[string]func(*loadModel){
		"below the threshold": func(m *loadModel) { m.Ranges[0].Writes, m.Ranges[0].Reads = 500, 1900 },
		"no key divides it":   func(m *loadModel) { m.Ranges[0].Divisible = false },
		"one process":         func(m *loadModel) { *m = *newLoadModel(t, 1, 1e5, 0) },
		"one voter": func(m *loadModel) {
			m.Ranges[0].Replicas = m.Ranges[0].Replicas[len(m.Ranges[0].Replicas)-1:]
		},
		"no other node is fit": func(m *loadModel) {
			m.MayLead = func(id storage.DriveID) bool { return m.Drives[id].Node == m.Ranges[0].Leader }
		},
		"a replica is being added": func(m *loadModel) { m.Ranges[0].Replicas[0].Voter = false },
		"too many ranges": func(m *loadModel) {
			for len(m.Ranges) < 6*smallPerNode {
				m.Ranges = append(m.Ranges, RangeLoad{})
			}
		},
	} {
		m := newLoadModel(t, 6, 1e5, 0)
		change(m)
		if steps := m.Steps(); len(steps) > 0 {
			t.Errorf("%s: got the steps %+v, want none", name, steps)
		}
	}
}

// newSingleNode returns one node with one range, which has a voter on each drive.
func newSingleNode(t *testing.T, cores, drives int, writes float64) *loadModel {
	m := newLoadModel(t, 1, writes, 0)
	m.Cores, m.Ranges[0].Replicas = cores, nil
	for i := range drives {
		d := m.drives[0]
		d.ID = storage.DriveID{byte(i + 1)}
		m.Drives[d.ID] = d
		m.Ranges[0].Replicas = append(m.Ranges[0].Replicas, voterOn(d.ID))
	}
	return m
}

func TestRangesOfASingleNodeGrowWithItsCoresAndWrites(t *testing.T) {
	for _, c := range []struct {
		cores, drives int
		writes        float64
		want          int
	}{
		{2, 5, 1e5, 1}, {15, 5, 1e5, 1}, {16, 5, 1e5, 2}, {32, 3, 1e5, 4}, {128, 5, 1e5, smallPerNode},
		{32, 1, 1e5, 1}, {32, 2, 1e5, 1}, {32, 5, 3900, 1}, {32, 5, 5000, 2},
	} {
		m := newSingleNode(t, c.cores, c.drives, c.writes)
		if m.settle(); len(m.Ranges) != c.want {
			t.Errorf("%+v: got %d ranges", c, len(m.Ranges))
		}
		for i := range m.Ranges {
			r := &m.Ranges[i]
			if Idle(r.load(), m.Threshold) {
				t.Errorf("%+v: range %d is idle, so a merge could undo its split", c, r.ID)
			}
			r.Writes, r.Unused = 0, true
		}
		if m.settle(); len(m.Ranges) != 1 {
			t.Errorf("%+v: %d idle ranges remain", c, len(m.Ranges))
		}
	}
}

func TestCoresCauseNoSplitThatCannotHelp(t *testing.T) {
	for name, change := range map[string]func(*loadModel){
		"only reads":               func(m *loadModel) { m.Ranges[0].Writes, m.Ranges[0].Reads = 0, 1e6 },
		"no key divides it":        func(m *loadModel) { m.Ranges[0].Divisible = false },
		"a split has failed":       func(m *loadModel) { m.Ranges[0].InCooldown = true },
		"a replica is being added": func(m *loadModel) { m.Ranges[0].Replicas[0].Voter = false },
		"the other nodes are unfit": func(m *loadModel) {
			*m = *newLoadModel(t, 6, 1e5, 0)
			m.Cores = 32
			m.MayLead = func(id storage.DriveID) bool { return m.Drives[id].Node == m.Ranges[0].Leader }
		},
	} {
		m := newSingleNode(t, 32, 5, 1e5)
		change(m)
		if steps := m.Steps(); len(steps) > 0 {
			t.Errorf("%s: got the steps %+v, want none", name, steps)
		}
	}
}

func TestBusyHeldOrLargeRangesDoNotMerge(t *testing.T) {
	for name, change := range map[string]func(left, right *RangeLoad){
		"":                   func(_, _ *RangeLoad) {},
		"in use":             func(left, _ *RangeLoad) { left.Unused = false },
		"split by hand":      func(_, right *RangeLoad) { right.Held = true },
		"too large together": func(left, right *RangeLoad) { left.Fill, right.Fill = 0.3, 0.3 },
	} {
		m := newLoadModel(t, 6, 0, 0)
		m.Ranges[0].Unused = true
		m.do(Step{Group: topology.FirstRange, Split: 0.5})
		change(&m.Ranges[0], &m.Ranges[1])
		if merged := m.settle() > 0; merged != (name == "") {
			t.Errorf("%q: merged is %v", name, merged)
		}
	}
}

func TestLeaderMovesToTheQuietZone(t *testing.T) {
	m := newLoadModel(t, 6, 0, 0)
	r := m.Ranges[0]
	r.Replicas = nil
	for _, d := range m.drives[:5] {
		r.Replicas = append(r.Replicas, voterOn(d.ID))
	}
	m.Ranges = nil
	for i, leader := range []topology.NodeID{"n0", "n0", "n4"} { // zones 0 and 1
		r.ID, r.Leader, r.Writes = topology.GroupID(2+i), leader, 300
		m.Ranges = append(m.Ranges, r)
	}
	if steps := m.Steps(); len(steps) != 1 || m.Drives[steps[0].Lead.Drive].Zone != "2" {
		t.Errorf("got the steps %+v, want one that moves the leader to zone 2", steps)
	}
	m.Ranges[0].InCooldown, m.Ranges[1].InCooldown = true, true
	if steps := m.Steps(); len(steps) != 0 {
		t.Errorf("ranges that just moved: %+v", steps)
	}
}

func TestSwapKeepsVotersSpread(t *testing.T) {
	m := newLoadModel(t, 9, 0, 0)
	v := View{Drives: m.drives, Usable: m.MayLead, Swap: Swap{From: m.drives[2].ID, To: m.drives[6].ID}} // a third one in zone 0
	for _, d := range m.drives[:5] {
		v.Members = append(v.Members, Member{Replica: voterOn(d.ID)})
	}
	if move := v.Next(false); move != (Move{}) {
		t.Errorf("got the move %+v, want none", move)
	}
}
