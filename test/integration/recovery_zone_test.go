//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/cluster/controller"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestRecoveryWorksAfterChangeOfZone loses metadata after a node has changed its zone, while its configuration still
// names the old one. A restore returns to the zone in the backup, and a recovery keeps the new one.
func TestRecoveryWorksAfterChangeOfZone(t *testing.T) {
	tier.Integration(t)
	for name, want := range map[string]topology.Zone{"older backup": "a", "newer backup": "attic", "recover": "attic"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true})
				defer end(t, c)
				first := c.Nodes[0]
				putCopies(t, first, 0, 5)
				b := backedUp(t, first)
				wait.NoError(t, time.Hour, func() error {
					_, err := coreAt(first).SetZone(t.Context(), status.ZoneChange{Node: string(first.Name), Zone: "attic"})
					return err
				})
				time.Sleep(settle)
				if name == "newer backup" {
					b = backedUp(t, first)
				}
				if name == "recover" {
					c.Nodes[1].Kill()
					c.Nodes[2].Kill()
					testkit.Must(t, first.Stop())
					testkit.Must(t, first.Start(t.Context()))
					time.Sleep(10 * time.Second)
					_, err := coreAt(first).Recovery.Recover(t.Context(), "", []string{"b1", "c1"})
					testkit.Must(t, err)
					testkit.Must(t, c.Nodes[1].Start(t.Context())) // with their shards
					testkit.Must(t, c.Nodes[2].Start(t.Context()))
				} else {
					for _, n := range c.Nodes {
						dir := driveDirOf(n)
						testkit.Must(t, n.Stop())
						loseMetadata(t, n, dir)
					}
					testkit.Must(t, c.Nodes[1].Start(t.Context()))
					testkit.Must(t, c.Nodes[2].Start(t.Context()))
					testkit.Must(t, restore(t, c, first, b, backup.RestoreOptions{}))
					testkit.Must(t, first.Start(t.Context()))
				}
				time.Sleep(settle)
				awaitReady(t, c.Nodes...)
				wait.NoError(t, patience, func() error {
					top := coreAt(first).Controller.Topology()
					if recorded, saved := top.Nodes[first.Name].Zone, controller.LocalZone(first.FS(), first.Dir); recorded != want || saved != want {
						return fmt.Errorf("the node is recorded in zone %s and has saved %s, want %s", recorded, saved, want)
					}
					for _, d := range top.SortedDrives() {
						if d.Node == first.Name && (d.Zone != want || d.State != topology.DriveActive) {
							return fmt.Errorf("its drive is %s in zone %s", d.State, d.Zone)
						}
					}
					return nil
				})
				if lost := unreadable(t, first, 5); len(lost) > 0 {
					t.Errorf("%d objects cannot be read: %v", len(lost), lost[0])
				}
			})
		})
	}
}
