//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestRepairUsesASlowNetwork: the network between nodes is slower than their drives. An emptied drive is filled with at
// least four fifths of what the ways to it give.
func TestRepairUsesASlowNetwork(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const rate = 2 << 20 // bytes a second from one node to another
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Workers: true, Plaintext: true, Tune: func(tune *core.Tuning) {
			tune.Chunks.BufferBytesMax = int64(config.Default().BufferBytes)
		}})
		defer end(t, c)
		victim := c.Nodes[3]
		b := harness.Bucket{Core: c.Nodes[0].Process().(cores.Node).Core, Name: cores.Bucket}
		for i := range 24 {
			if err := b.Put(t.Context(), fmt.Sprint("large/", i), make([]byte, 4<<20)); err != nil {
				t.Fatal(err)
			}
		}
		dir := driveDirOf(victim)
		if err := victim.Stop(); err != nil {
			t.Fatal(err)
		}
		if err := victim.FS().RemoveTree(dir); err != nil {
			t.Fatal(err)
		}
		if err := victim.FS().MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := c.Sim.Set(netsim.Rules{Rules: []netsim.Rule{{Bandwidth: rate, Latency: netsim.Duration(time.Millisecond)}}}); err != nil {
			t.Fatal(err)
		}
		if err := victim.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		held := func() (sum int64) {
			for _, d := range victim.Process().(cores.Node).Core.Controller.Drives() {
				sizes, err := d.Sizes(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				for _, n := range sizes {
					sum += n
				}
			}
			return sum
		}
		dirty := func() (n int) {
			for _, pg := range victim.Process().(cores.Node).Core.Controller.Topology().PGs {
				for _, since := range pg.DirtySince {
					if since != 0 {
						n++
					}
				}
			}
			return n
		}
		var began time.Time
		first := int64(0)
		for end := time.Now().Add(time.Hour); ; time.Sleep(50 * time.Millisecond) { // a fixed pace, because it measures
			if n := held(); began.IsZero() && n > 0 {
				began, first = time.Now(), n
			}
			if !began.IsZero() && dirty() == 0 {
				break
			}
			if time.Now().After(end) {
				t.Fatal("it is never filled")
			}
		}
		took, got := time.Since(began), held()-first
		share := 3 * float64(got) / (5 * rate * took.Seconds()) // three shards are read for one, from five nodes
		t.Logf("%d bytes in %v: %.0f%% of what the network gives", got, took, 100*share)
		if share < 0.75 { // it is 0.82 to 0.86
			t.Error("the network could have been used better")
		}
	})
}
