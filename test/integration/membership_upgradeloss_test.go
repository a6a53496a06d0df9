//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestNodeIsLostDuringAnUpgrade loses one of three nodes permanently before the upgrade is finalized. It must be
// possible to remove the node, and that must not prevent the upgrade.
func TestNodeIsLostDuringAnUpgrade(t *testing.T) {
	tier.Integration(t)
	for _, c := range []struct {
		from, to topology.Format
		after    time.Duration // Config.FinalizeAfter
	}{
		{topology.FormatOldest, topology.FormatNewest, 5 * time.Minute},
		{topology.FormatOldest, topology.FormatOldest, 24 * time.Hour}, // the removal needs no newer format
	} {
		t.Run(fmt.Sprintf("format %d to %d", c.from, c.to), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				nodes := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Plaintext: true, Tune: func(tune *core.Tuning) {
					tune.Controller.Format, tune.Controller.FinalizeAfter = c.from, c.after
				}})
				defer end(t, nodes)
				putCopies(t, nodes.Nodes[0], 0, 30)
				nodes.Nodes[2].Kill()
				time.Sleep(time.Minute)
				at, lost := nodes.Nodes[0].Process().(cores.Node).Core, status.RemovalTarget{Node: "c1"}
				if plan, err := at.Leave(t.Context(), lost, true, true); err != nil {
					t.Fatalf("%+v, %v", plan, err)
				}
				time.Sleep(5 * time.Minute)
				if at.Controller.Topology().Nodes["c1"].State != topology.NodeRemoved {
					if err := at.GiveUp(t.Context(), lost); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(20 * time.Minute) // an upgrade that is not due must not be finalized
				var top *topology.Topology
				if !wait.Met(time.Hour, func() bool {
					top = at.Controller.Topology()
					return top.Nodes["c1"].State == topology.NodeRemoved && top.Format == c.to
				}) {
					n := top.Nodes["c1"]
					t.Errorf("c1 is %v, leaving %v, and the store has format %d: %s", n.State, n.Leaving, top.Format, at.Controller.Format().Waits)
					for _, w := range at.Status(t.Context()).Warnings {
						t.Log("status:", w)
					}
				}
				if lost := unreadable(t, nodes.Nodes[0], 30); len(lost) > 0 {
					t.Errorf("unreadable: %v", lost)
				}
			})
		})
	}
}
