//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/plan"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestNodesChangeZones: three nodes join without a zone, and then get one each. They restart with the old zone, the new
// one or none, and a node without a zone can no longer join.
func TestNodesChangeZones(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		configured := map[string]string{"a1": "room"}
		c := cores.New(cores.Options{Zones: 1, NodesPerZone: 4, DrivesPerNode: 2, Seed: seed.Of(t), Workers: true, Plaintext: true, Logf: t.Logf, Log: *verbose,
			Config: func(cfg *config.Config) { cfg.Zone = configured[cfg.Node] }})
		defer end(t, c)
		nodes := c.Nodes[:3]
		for _, n := range nodes {
			testkit.Must(t, n.Start(t.Context()))
		}
		harness.MustMakeBucket(t, coreAt(nodes[0]), cores.Bucket)
		settled := func(zones ...topology.Zone) {
			t.Helper()
			wait.NoError(t, time.Hour, func() error {
				top, st := coreAt(nodes[0]).Controller.Topology(), coreAt(nodes[0]).Status(t.Context())
				for i, n := range nodes {
					if recorded, used, saved := top.Nodes[n.Name].Zone, coreAt(n).Controller.Zone(), controller.LocalZone(n.FS(), n.Dir); recorded != zones[i] || used != zones[i] || saved != zones[i] {
						return fmt.Errorf("%s is recorded in zone %s, uses %s and has saved %s", n.Name, recorded, used, saved)
					}
				}
				if p := st.Protection; len(top.SortedDrives()) != 6 || len(plan.NeedReencoding(top)) > 0 || !p.Node || p.Zone != (zones[0] != zones[1]) {
					return fmt.Errorf("%d drives, outgrown %v: %s", len(top.SortedDrives()), plan.NeedReencoding(top), p.Text)
				}
				return nil
			})
		}
		settled("room", "room", "room")
		objects := map[string][]byte{}
		put := func(key string, size int) {
			t.Helper()
			objects[key] = bytes.Repeat([]byte(key), size/len(key))
			testkit.Must(t, harness.Bucket{Core: coreAt(nodes[2]), Name: cores.Bucket}.Put(t.Context(), key, objects[key]))
		}
		put("small", 5000)
		put("large", 900_000)

		if _, err := coreAt(nodes[0]).SetZone(t.Context(), status.ZoneChange{Drive: "/x", Zone: "attic"}); !errs.Is(err, errs.InvalidRequest) {
			t.Errorf("a drive without its node: %v", err)
		}
		for i, zone := range []string{"attic", "cellar"} {
			change := status.ZoneChange{Node: string(nodes[i].Name), Zone: zone, Plan: true, Lower: true}
			wait.NoError(t, time.Hour, func() error {
				_, err := coreAt(nodes[2]).SetZone(t.Context(), change)
				return err
			})
			if got := coreAt(nodes[2]).Controller.Topology().Nodes[nodes[i].Name].Zone; got != "room" {
				t.Fatalf("the plan has changed the zone to %s", got)
			}
			change.Plan = false
			wait.NoError(t, time.Hour, func() error { // the controller may be changing the topology
				p, err := coreAt(nodes[2]).SetZone(t.Context(), change)
				t.Logf("%+v %v", p, err)
				return err
			})
			put("in "+zone, 500_000)
		}
		settled("attic", "cellar", "room")

		if p, err := coreAt(nodes[0]).SetZone(t.Context(), status.ZoneChange{Node: "a1", Zone: "room"}); !errs.Is(err, errs.Conflict) || !p.Lowers || p.Immediately.Zone {
			t.Errorf("lower protection without confirmation: %+v, %v", p, err)
		}

		for _, zone := range []string{"room", "attic", ""} {
			configured["a1"] = zone
			nodes[0].Kill()
			testkit.Must(t, nodes[0].Start(t.Context()))
			time.Sleep(settle)
			settled("attic", "cellar", "room")
		}
		if err := c.Nodes[3].Start(t.Context()); err == nil || !strings.Contains(err.Error(), "add --zone") {
			t.Errorf("a node without a zone joins several: %v", err)
		}

		nodes[1].Kill()
		time.Sleep(settle)
		if _, err := coreAt(nodes[0]).SetZone(t.Context(), status.ZoneChange{Node: "a1", Zone: "room", Lower: true}); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "a2 is down") {
			t.Errorf("while a node is down: %v", err)
		}
		for key, want := range objects {
			if got, err := (harness.Bucket{Core: coreAt(nodes[0]), Name: cores.Bucket}).Get(t.Context(), key); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s without zone cellar: %v", key, err)
			}
		}
	})
}
