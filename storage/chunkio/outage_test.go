package chunkio

import (
	"fmt"
	"math/bits"
	"testing"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// TestWritesHaveRedundancyWheneverActiveDrivesAllowIt takes down every set of drives that leaves at least two.
func TestWritesHaveRedundancyWheneverActiveDrivesAllowIt(t *testing.T) {
	tier.CI(t)
	auto := topology.Protection{Store: topology.Level{Mode: topology.LevelAuto, Drives: 2, Nodes: true}}
	for name, layout := range map[string]struct {
		machines   []int
		zones      bool
		protection topology.Protection
	}{
		"five drives":        {[]int{5}, false, auto},
		"two machines":       {[]int{2, 2}, false, auto},
		"three machines":     {[]int{2, 2, 2}, false, auto},
		"unequal machines":   {[]int{3, 1, 1}, false, auto},
		"three zones":        {[]int{2, 2, 2}, true, auto},
		"no level":           {[]int{2, 2, 1}, true, topology.Protection{}},
		"three of five SSDs": {[]int{5}, false, auto.WithMedium(storage.Standard, topology.SSDLabel)},
	} {
		classes := []storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.Glacier}
		c := newCluster(t, layout.machines, nil)
		c.change(func(top *topology.Topology) {
			top.Protection = layout.protection
			for i, d := range c.order {
				if d.Node = topology.NodeID(d.Zone); !layout.zones {
					d.Zone = "a"
				}
				if d.Label = topology.SSDLabel; i >= 3 {
					d.Label = topology.HDDLabel
				}
				c.order[i], top.Drives[d.ID] = d, d
			}
		})
		var needs []need
		for _, class := range classes {
			for _, small := range []bool{false, true} {
				p, err := placement.PlanFor(layout.protection, class, c.order, small)
				if err != nil {
					t.Fatal(err)
				}
				c.addGroups(placement.BuildPGs(p, c.order, 4))
				needs = append(needs, need{class: class, small: small, length: 1})
			}
		}
		healthy := c.topology.Load()
		for down := uint(1); down < 1<<len(c.order); down++ {
			if len(c.order)-bits.OnesCount(down) < 2 {
				continue
			}
			c.topology.Store(healthy)
			for rest := down; rest != 0; rest &= rest - 1 {
				c.recordDown(c.order[bits.TrailingZeros(rest)].ID)
			}
			what := fmt.Sprintf("%s without the drives %b", name, down)
			c.wantRedundancy(what, needs, false)
			c.addGroups(plan.OutagePGs(c.topology.Load(), classes))
			c.wantRedundancy(what, needs, true)
			if more, old := plan.OutagePGs(c.topology.Load(), classes), plan.NeedReencoding(c.topology.Load()); len(more)+len(old) > 0 {
				t.Fatalf("%s: %d more groups are created and %d closed, want a stable table", what, len(more), len(old))
			}
		}
	}
}

func (c *testCluster) wantRedundancy(what string, needs []need, mustAccept bool) {
	c.t.Helper()
	for _, n := range needs {
		switch g, try, err := c.plane.choose(c.plane.view(), &n); {
		case err != nil && mustAccept:
			c.t.Fatalf("%s, %+v: got %v, want a group", what, n, err)
		case err == nil && try.count() <= int(g.pg.Scheme.K):
			c.t.Fatalf("%s, %+v: writes the shards %b of %s, want redundancy", what, n, try, g.pg.Scheme)
		}
	}
}
