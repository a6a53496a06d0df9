//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestWipedFirstNode: the node that made the cluster lost its data folder, and is started as it was the first time. It
// must not begin a second cluster under the eyes of the first.
func TestWipedFirstNode(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t)})
		first := c.Nodes[0]
		first.Kill()
		host := c.Net.Host(first.Place())
		fs := memfs.New()
		s, err := harness.Open(t.Context(), harness.Options{
			FS: fs, Dir: first.Dir, Zones: 1, DrivesPerZone: 1,
			Config: func(cfg *config.Config) {
				cfg.Node, cfg.Zone = string(first.Name), string(first.Zone)
				cfg.ClusterListen, cfg.ClusterAdvertise = first.Address, first.Address
				cfg.ClusterInit, cfg.Join = true, []string{c.Nodes[1].Address, c.Nodes[2].Address}
			},
			Env: func(env *core.Env) { env.Listen, env.Dial = cores.ListenOn(host), host.Dial },
		})
		if err == nil {
			t.Error("a second cluster", s.Close())
		} else if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "does not create a new one") {
			t.Error(err)
		}
		host.Kill()
		if err := first.Start(t.Context()); err != nil { // with what it had it goes on
			t.Error(err)
		}
		end(t, c)
	})
}

// hasHome reports whether positions of a placement group on a node that leaves can all go to other drives of the zone.
func hasHome(t *topology.Topology, pg *topology.PG, gone *netcluster.Node) bool {
	positions, homes := 0, 0
	for id, d := range t.Drives {
		switch in := slices.Contains(pg.Drives, id); {
		case d.Zone == gone.Zone && d.Node == gone.Name && in:
			positions++
		case d.Zone == gone.Zone && d.Node != gone.Name && !in:
			homes++
		}
	}
	return homes >= positions
}

// TestANodeLeaves: what objects and metadata have on a node that leaves, running or lost, goes elsewhere, and the node
// is removed. The placement groups that are as wide as the topology have no other drives to go to, but hold nothing:
// they keep nobody.
func TestANodeLeaves(t *testing.T) {
	tier.Integration(t)
	for name, lost := range map[string]bool{"running": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, DrivesPerNode: 2, Seed: seed.Of(t), Workers: true})
				defer end(t, c)
				objects := map[string]linear.Value{}
				for i := range 30 {
					key := fmt.Sprintf("k%d", i)
					objects[key] = linear.Value(i + 1)
					if err := c.Stores()[i%6].Put(t.Context(), key, objects[key].Body(), linear.Condition{}); err != nil {
						t.Fatal(err)
					}
				}
				gone, asked := c.Nodes[1], c.Nodes[4].Process().(cores.Node).Core
				if lost {
					gone.Kill()
				}
				if _, err := asked.Leave(t.Context(), status.RemovalTarget{Node: string(gone.Name)}, true, false); err != nil {
					t.Fatal(err)
				}
				held := func() (n int) {
					tp := asked.Controller.Topology()
					for _, pg := range tp.PGs {
						for i, id := range pg.Drives {
							if (tp.Drives[id].Node == gone.Name || tp.Drives[pg.Previous[i]].Node == gone.Name) && hasHome(tp, &pg, gone) {
								n++
							}
						}
					}
					for _, g := range tp.Groups {
						for _, r := range g.Replicas {
							if tp.Drives[r.Drive].Node == gone.Name {
								n++
							}
						}
					}
					return n
				}
				if held() == 0 {
					t.Fatal("nothing lies there: this proves nothing")
				}
				removed := func() bool { return asked.Controller.Topology().Nodes[gone.Name].State == topology.NodeRemoved }
				if !wait.Met(time.Hour, func() bool { return held() == 0 && removed() }) {
					t.Fatalf("%d things lie there still, removed: %v: %v", held(), removed(), asked.Status(t.Context()).Warnings)
				}
				if err := gone.Stop(); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Minute)
				awaitReady(t, running(c)...)
				for _, n := range c.Nodes {
					if n == gone {
						continue
					}
					for key, v := range objects {
						if got, err := c.Stores(n)[0].Get(t.Context(), key); err != nil || string(got) != string(v.Body()) {
							t.Errorf("%s reads %s: %v", n.Name, key, err)
						}
					}
					wait.Until(t, patience, string(n.Name)+" reports all positions as filled", func() bool {
						return coreAt(n).Status(t.Context()).Redundancy.DirtySlots == 0
					})
				}
			})
		})
	}
}
