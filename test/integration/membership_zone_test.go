//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestAZoneLeaves: all nodes of a zone leave by one command. They are emptied together: nothing moves from one to the
// other. What was stored is whole on those that stay.
func TestAZoneLeaves(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Workers: true, Plaintext: true})
		defer end(t, c)
		bucket := func(n *netcluster.Node) harness.Bucket {
			return harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}
		}
		objects, rnd := map[string][]byte{}, rand.New(rand.NewPCG(seed.Of(t), 1))
		asked := c.Nodes[0].Process().(cores.Node).Core
		for i, size := range []int{300, 5000, 90_000, 140_000, 1_500_000} {
			p := make([]byte, size)
			for j := range p {
				p[j] = byte(rnd.Uint32())
			}
			key := fmt.Sprint("k", i)
			if err := bucket(c.Nodes[0]).Put(t.Context(), key, p); err != nil {
				t.Fatal(err)
			}
			objects[key] = p
		}
		zone := c.Nodes[5].Zone
		if _, err := asked.Leave(t.Context(), status.RemovalTarget{Zone: string(zone)}, true, false); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(time.Hour); ; time.Sleep(200 * time.Millisecond) { // often, to see each move
			tp := asked.Controller.Topology()
			left := 0
			for _, n := range tp.SortedNodes() {
				if n.Zone == zone {
					left++
				}
			}
			if left == 0 {
				break
			}
			for _, pg := range tp.PGs {
				for i, id := range pg.Drives {
					if tp.Drives[id].Zone == zone && tp.Drives[id].State != topology.DriveRemoved && !pg.Previous[i].IsZero() {
						t.Fatalf("moved to a drive that leaves, too: %+v", pg)
					}
				}
			}
			if time.Now().After(end) {
				t.Fatalf("%d nodes are left: %v", left, asked.Status(t.Context()).Warnings)
			}
		}
		for _, n := range c.Nodes[4:] {
			if err := n.Stop(); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Minute)
		awaitReady(t, running(c)...)
		for _, n := range c.Nodes[:4] {
			for key, want := range objects {
				if got, err := bucket(n).Get(t.Context(), key); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s reads %s: %d bytes of %d, %v", n.Name, key, len(got), len(want), err)
				}
			}
		}
	})
}
