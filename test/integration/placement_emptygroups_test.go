//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// Both drives of a zone are lost, and with them all drives of its ONEZONE_IA groups, which have no object.
func TestEmptyGroupsNeedNoForce(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Workers: true, Plaintext: true})
		defer end(t, c)
		putCopies(t, c.Nodes[0], 0, 20)
		time.Sleep(time.Minute)
		ctl := coreAt(c.Nodes[0]).Controller
		gone, found := c.Nodes[4:], false
		for _, pg := range ctl.Topology().PGs {
			found = found || pg.Class == storage.OnezoneIA && ctl.Topology().Drives[pg.Drives[0]].Zone == gone[0].Zone
		}
		if !found {
			t.Fatal("the zone has no group of its own: this proves nothing")
		}
		dirs := []string{driveDirOf(gone[0]), driveDirOf(gone[1])}
		for i, n := range gone {
			n.Kill()
			swap(t, n, dirs[i], "disk", "")
		}
		time.Sleep(time.Minute)
		for _, n := range gone {
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		for i, n := range gone { // cairn may have replaced the drives already
			if _, err := ctl.ReplaceDrive(t.Context(), n.Name, dirs[i], false); err != nil && !strings.Contains(err.Error(), "nothing to replace") {
				t.Errorf("%s: got %v, want the drive to be replaced without force", n.Name, err)
			}
		}
	})
}
