package chunkio

import (
	"math"
	"slices"
	"sync/atomic"
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// protectOneDrive replaces all groups by those of a new store that survives one drive.
func (c *testCluster) protectOneDrive() {
	c.change(func(t *topology.Topology) {
		t.Protection.Store = topology.Level{Mode: topology.LevelAuto, Drives: 1}
		clear(t.PGs)
	})
	for _, small := range []bool{false, true} {
		c.addGroups(placement.BuildPGs(c.plan(small), c.order, 12))
	}
}

func (c *testCluster) plan(small bool) placement.Plan {
	p, err := placement.PlanFor(c.topology.Load().Protection, storage.Standard, c.order, small)
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

func (c *testCluster) addGroups(pgs []topology.PG) {
	c.change(func(t *topology.Topology) {
		for _, pg := range pgs {
			pg.ID = storage.PGID(len(t.PGs) + 1)
			t.PGs[pg.ID] = pg
		}
	})
}

func TestOneParityShardIsNeverSkipped(t *testing.T) {
	for _, outage := range []string{"not recorded", "recorded", "with temporary groups"} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(t, []int{3}, nil, withClock)
			c.protectOneDrive()
			away := c.order[0].ID
			c.drives[away].failed = errs.New(errs.Unavailable, "test", "", "")
			if outage != "not recorded" {
				c.recordDown(away)
			}
			if top := c.topology.Load(); outage == "with temporary groups" {
				c.addGroups(placement.OutagePGs(top, c.plan(false), top.SortedDrives()))
			}
			for _, n := range []int{300_000, 3 << 20, 5000} {
				for _, ref := range c.mustWrite(make([]byte, n)) {
					pg := c.group(ref)
					if ref.Missing != 0 || ref.M != 1 || slices.Contains(pg.Drives, away) {
						t.Errorf("outage %s: %d bytes are stored as %s with missing shards %b, want two copies", outage, n, pg.Scheme, ref.Missing)
					}
					if want := outage == "with temporary groups" && n > 5000; pg.Temporary != want {
						t.Errorf("outage %s: %d bytes are in a temporary group: %t, want %t", outage, n, pg.Temporary, want)
					}
				}
			}
			c.idle()
		})
	}
}

func TestUnequalDrivesFillAtTheSameRate(t *testing.T) {
	var at atomic.Pointer[placement.Spaces]
	c := newCluster(t, []int{4}, nil, withSpaces(&at))
	c.protectOneDrive()
	spaces, sizes := placement.Spaces{}, []int64{4e12, 4e12, 8e12, 8e12}
	for i, d := range c.order {
		spaces[d.ID] = placement.Space{Total: sizes[i], Free: sizes[i]}
	}
	at.Store(&spaces)
	written, total := map[storage.DriveID]float64{}, 0.0
	for range 20_000 {
		g, _, err := c.plane.choose(c.plane.view(), &need{class: storage.Standard, length: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range g.pg.Drives {
			written[id] += 1 / float64(g.pg.Scheme.K)
			total += 1 / float64(g.pg.Scheme.K)
		}
	}
	for i, d := range c.order {
		if got, want := written[d.ID]/total, float64(sizes[i])/24e12; math.Abs(got-want) > 0.02 {
			t.Errorf("a drive of %d TB gets %.0f%% of the bytes, want %.0f%%", sizes[i]/1e12, 100*got, 100*want)
		}
	}
}

func TestOutageNeverLeavesOneCopy(t *testing.T) {
	for _, want := range []errs.Kind{errs.DriveFull, errs.Unavailable} { // what is wrong with a second drive
		bubble.Test(t, func(t *testing.T) {
			var at atomic.Pointer[placement.Spaces]
			c := newCluster(t, []int{3}, nil, withClock, withSpaces(&at))
			c.protectOneDrive()
			c.recordDown(c.order[0].ID)
			if want == errs.DriveFull {
				at.Store(c.spaces(func(i int, _ topology.Drive) int64 { return []int64{50, 0, 50}[i] }))
			} else {
				c.drives[c.order[1].ID].failed = errs.New(errs.Unavailable, "test", "", "")
			}
			for _, n := range []int{3 << 20, 5000} {
				if _, err := c.write(t.Context(), make([]byte, n), storage.Standard); !errs.Is(err, want) {
					t.Errorf("%d bytes with one drive left: got %v, want %v", n, err, want)
				}
			}
			c.idle()
		})
	}
}
