package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

const tb = int64(1) << 40

// world simulates a store in which written and moved data arrives immediately.
type world struct {
	*testing.T
	top   *topology.Topology
	total map[storage.DriveID]int64
	bytes map[storage.PGID]int64 // size of each shard
	rnd   *rand.Rand
	moved int64
}

func newWorld(t *testing.T, drives []topology.Drive, size func(i int) int64, groups ...[]topology.PG) *world {
	w := &world{T: t, top: topologyOf(drives, groups...), total: map[storage.DriveID]int64{}, bytes: map[storage.PGID]int64{}, rnd: rand.New(rand.NewPCG(7, 7))}
	for i, d := range drives {
		w.total[d.ID] = size(i)
	}
	return w
}

func (w *world) load() Load {
	l := Load{Spaces: Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
	for id, total := range w.total {
		l.Spaces[id], l.Sizes[id] = Space{Total: total, Free: total}, map[storage.PGID]int64{}
	}
	for id, pg := range w.top.PGs {
		for _, d := range pg.Drives {
			s := l.Spaces[d]
			s.Free -= w.bytes[id]
			l.Spaces[d], l.Sizes[d][id] = s, w.bytes[id]
		}
	}
	return l
}

// fill stores data until no group has a drive that is less full than the given share. Like real writes, it chooses the
// emptier of two groups.
func (w *world) fill(to float64) {
	l := w.load()
	open := sortedPGs(w.top)
	score := func(id storage.PGID) (sum float64) {
		for _, d := range w.top.PGs[id].Drives {
			sum += l.Spaces[d].Used()
		}
		return sum / float64(len(w.top.PGs[id].Drives))
	}
	for len(open) > 0 {
		i, j := w.rnd.IntN(len(open)), w.rnd.IntN(len(open))
		if score(open[j]) < score(open[i]) {
			i = j
		}
		id := open[i]
		least := int64(1) << 60
		for _, d := range w.top.PGs[id].Drives {
			least = min(least, l.Spaces[d].Total)
		}
		for _, d := range w.top.PGs[id].Drives {
			if s := l.Spaces[d]; float64(s.Total-s.Free+least/2000) > to*float64(s.Total) {
				open = slices.Delete(open, i, i+1)
				break
			}
		}
		if i == len(open) || open[i] != id {
			continue
		}
		for _, d := range w.top.PGs[id].Drives {
			s := l.Spaces[d]
			s.Free -= least / 2000
			l.Spaces[d] = s
		}
		w.bytes[id] += least / 2000
	}
}

func (w *world) add(d topology.Drive, total int64) {
	w.top.Drives[d.ID], w.total[d.ID] = d, total
}

// balance moves a few positions at a time until there is nothing more to do. After each round, it checks that no group
// has become less safe, and that no target is fuller than the source.
func (w *world) balance() (rounds int) {
	w.Helper()
	violations := len(Audit(w.top).Violations)
	for ; ; rounds++ {
		if rounds > 10_000 {
			w.Fatal("it never ends")
		}
		l := w.load()
		moves := Balance(w.top, l, 0.03, 4)
		if len(moves) == 0 {
			return rounds
		}
		for _, m := range moves {
			from, to := l.Spaces[m.From], l.Spaces[m.To]
			from.Free, to.Free = from.Free+m.Bytes, to.Free-m.Bytes
			if to.Used() > from.Used() || m.Bytes != w.bytes[m.PG] {
				w.Fatalf("%+v: from %.3f to %.3f", m, from.Used(), to.Used())
			}
			l.Spaces[m.From], l.Spaces[m.To] = from, to
			pg := w.top.PGs[m.PG]
			pg.Drives = slices.Clone(pg.Drives)
			if pg.Drives[m.Index] != m.From || slices.Contains(pg.Drives, m.To) {
				w.Fatalf("%+v of %+v", m, pg)
			}
			pg.Drives[m.Index] = m.To
			w.top.PGs[m.PG] = pg
			w.moved += m.Bytes
		}
		if r := Audit(w.top); len(r.Violations) > violations {
			w.Fatalf("after %+v: %s", moves, r.Summary)
		}
	}
}

// spread returns the difference between the fullest and the emptiest drive (separately for each zone if nothing can
// leave a zone), and the number of bytes that must move for a balanced state.
func (w *world) spread(byZone bool) (points float64, need int64) {
	type sum struct {
		least, most float64
		total, used int64
	}
	l, sums := w.load(), map[topology.Zone]*sum{}
	sumOf := func(id storage.DriveID) *sum {
		zone := w.top.Drives[id].Zone
		if !byZone {
			zone = ""
		}
		if sums[zone] == nil {
			sums[zone] = &sum{least: 1}
		}
		return sums[zone]
	}
	for id, s := range l.Spaces {
		u := sumOf(id)
		u.total, u.used, u.least, u.most = u.total+s.Total, u.used+s.Total-s.Free, min(u.least, s.Used()), max(u.most, s.Used())
	}
	for id, s := range l.Spaces {
		u := sumOf(id)
		need += max(0, s.Total-s.Free-int64(float64(u.used)/float64(u.total)*float64(s.Total)))
		points = max(points, 100*(u.most-u.least))
	}
	return points, need
}

func groupsOf(t *testing.T, drives []topology.Drive, max int) (out []topology.PG) {
	for _, small := range []bool{false, true} {
		out = append(out, BuildPGs(mustPlan(t, storage.Standard, drives, small), drives, max)...)
	}
	return out
}

func newDrive(zone topology.Zone, i int) topology.Drive {
	return topology.Drive{ID: storage.DriveID{200, byte(i)}, Zone: zone, State: topology.DriveActive, Node: "new", Path: fmt.Sprint("/new", i)}
}

// TestBalanceEvensOut adds drives to a full store. Afterwards, all drives must be equally full, with little more data
// movement than necessary.
func TestBalanceEvensOut(t *testing.T) {
	equal := func(int) int64 { return 4 * tb }
	mixed := func(i int) int64 { return []int64{tb, 4 * tb, 16 * tb}[i%3] }
	for _, c := range []struct {
		name   string
		counts []int
		size   func(int) int64
		add    []topology.Zone
		bytes  int64
		byZone bool
	}{
		{"12 drives and one", []int{12}, equal, []topology.Zone{"a"}, 4 * tb, false},
		{"12 drives and a large one", []int{12}, equal, []topology.Zone{"a"}, 8 * tb, false},
		{"mixed sizes", []int{12, 12, 12}, mixed, []topology.Zone{"a"}, 16 * tb, true},
		{"one more in a zone", []int{6, 6, 6}, equal, []topology.Zone{"b"}, 4 * tb, true},
		{"one more zone", []int{4, 4, 4}, equal, []topology.Zone{"d", "d", "d", "d"}, 4 * tb, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			drives := drivesIn(c.counts...)
			w := newWorld(t, drives, c.size, groupsOf(t, drives, 128))
			w.fill(0.97)
			for i, zone := range c.add {
				w.add(newDrive(zone, i), c.bytes)
			}
			before, need := w.spread(c.byZone)
			rounds := w.balance()
			after, _ := w.spread(c.byZone)
			t.Logf("%.1f points, then %.1f after %d rounds; %.2f times the bytes needed", before, after, rounds, float64(w.moved)/float64(need))
			if after > 5 || float64(w.moved) > 1.2*float64(need) {
				t.Errorf("%.1f points apart, %d bytes moved where %d are needed", after, w.moved, need)
			}
			if more := Balance(w.top, w.load(), 0.05, 1); len(more) > 0 {
				t.Errorf("it goes on with %+v", more)
			}
		})
	}
}

// TestBalanceLeavesAlone checks that nothing moves if a group has a dirty position, a closed state or a drive that is
// down, or if the possible target is being removed, unknown or otherwise unsuitable.
func TestBalanceLeavesAlone(t *testing.T) {
	drives := drivesIn(5)
	groups := BuildPGs(mustPlan(t, storage.Standard, drives[:4], false), drives[:4], 4)
	for name, change := range map[string]func(*topology.Topology, *topology.PG, *Load){
		"nothing": nil,
		"dirty":   func(_ *topology.Topology, pg *topology.PG, _ *Load) { pg.DirtySince = []storage.Epoch{0, 0, 1, 0} },
		"closed":  func(_ *topology.Topology, pg *topology.PG, _ *Load) { pg.Closed = true },
		"down": func(t *topology.Topology, pg *topology.PG, _ *Load) {
			d := t.Drives[pg.Drives[1]]
			d.State = topology.DriveDown
			t.Drives[d.ID] = d
		},
		"leaving": func(t *topology.Topology, _ *topology.PG, _ *Load) {
			d := t.Drives[drives[4].ID]
			d.Leaving = true
			t.Drives[d.ID] = d
		},
		"unknown": func(_ *topology.Topology, _ *topology.PG, l *Load) { delete(l.Spaces, drives[4].ID) },
		"releasing": func(_ *topology.Topology, _ *topology.PG, l *Load) {
			l.Sizes[drives[4].ID][9], l.Spaces[drives[4].ID] = tb*9/10, Space{Total: tb, Free: tb / 10}
		},
		"cold": func(t *topology.Topology, _ *topology.PG, _ *Load) {
			d := t.Drives[drives[4].ID]
			d.Label = topology.ColdLabel
			t.Drives[d.ID] = d
		},
	} {
		w := newWorld(t, drives, func(int) int64 { return tb }, groups)
		for id := range w.top.PGs {
			w.bytes[id] = tb / 5
		}
		l := w.load()
		for id, pg := range w.top.PGs {
			if change != nil {
				change(w.top, &pg, &l)
			}
			w.top.PGs[id] = pg
		}
		if moves := Balance(w.top, l, 0.05, 9); (len(moves) > 0) != (change == nil) {
			t.Errorf("%s: %+v", name, moves)
		}
	}
}

// BenchmarkBalance adds a tenth more nodes to a store with a thousand nodes with twenty drives each.
func BenchmarkBalance(b *testing.B) {
	const zones, nodes, perNode, wide = 10, 100, 20, 12
	rnd := rand.New(rand.NewPCG(1, 2))
	w := newWorld(nil, nil, nil)
	var byZone [zones][]storage.DriveID
	for i := range (nodes + 10) * perNode * zones {
		z := i % zones
		d := topology.Drive{
			ID: storage.DriveID{1, byte(i), byte(i >> 8), byte(i >> 16)}, Zone: topology.Zone(fmt.Sprint("z", z)), State: topology.DriveActive,
			Node: topology.NodeID(fmt.Sprint("n", i/perNode/zones, "-", z)), Path: fmt.Sprint("/d", i/zones%perNode),
		}
		w.add(d, []int64{4 * tb, 16 * tb}[i/zones%2])
		if i < nodes*perNode*zones {
			byZone[z] = append(byZone[z], d.ID)
		}
	}
	for i := range 10 * nodes * zones * perNode / wide {
		pg := topology.PG{ID: storage.PGID(i + 1), Scheme: storage.Scheme{K: 9, M: 3}, Class: storage.Standard, Epoch: 1}
		for s := range wide {
			in := byZone[(i+s)%zones]
			for id := in[rnd.IntN(len(in))]; len(pg.Drives) == s; id = in[rnd.IntN(len(in))] {
				if !slices.Contains(pg.Drives, id) {
					pg.Drives = append(pg.Drives, id)
				}
			}
		}
		w.top.PGs[pg.ID], w.bytes[pg.ID] = pg, tb/8+rnd.Int64N(tb/16)
	}
	l := w.load()
	for name, most := range map[string]int{"first 100 moves": 100, "all moves": 1 << 30} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				b.ReportMetric(float64(len(Balance(w.top, l, 0.05, most))), "moves")
			}
		})
	}
}
