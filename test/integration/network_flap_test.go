//go:build integration

package integration

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// leads reports whether a node leads any metadata, and the system group's leader.
func leads(c *netcluster.Cluster, id topology.NodeID) (any bool, system topology.NodeID) {
	for _, n := range c.Nodes {
		for _, g := range n.Process().(cores.Node).Core.Groups.Status() {
			if g.Local && g.Group == topology.SystemGroup {
				system = n.Name
			}
			any = any || g.Local && n.Name == id
		}
	}
	return any, system
}

// longest keeps writing and reading through a node until ctx ends, repeats what fails as any client does, and answers
// how long it took at most until it worked.
func longest(ctx context.Context, n *netcluster.Node) (most time.Duration) {
	b := harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}
	for i := 0; ctx.Err() == nil; i++ {
		key, body := fmt.Sprintf("%s/%d", n.Name, i%10), copyBody(i)
		for _, do := range []func(context.Context) error{
			func(ctx context.Context) error { return b.Put(ctx, key, body) },
			func(ctx context.Context) error { _, err := b.Get(ctx, key); return err },
		} {
			began := time.Now()
			for do(context.WithoutCancel(ctx)) != nil && time.Since(began) < time.Minute {
				time.Sleep(50 * time.Millisecond)
			}
			most = max(most, time.Since(began))
		}
		time.Sleep(100 * time.Millisecond)
	}
	return most
}

// TestSilentNode: a node that drops all packets instead of refusing them, the leader of the system group too, costs the
// clients of others five seconds at most.
func TestSilentNode(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Plaintext: true})
		_, leader := leads(c, "")
		for _, silent := range c.Nodes {
			if silent.Name != leader && silent != c.Nodes[5] {
				continue
			}
			c.CutNode(silent, true)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			var wg sync.WaitGroup
			for _, n := range c.Nodes {
				if n != silent {
					wg.Go(func() {
						if took := longest(ctx, n); took > 5*time.Second {
							t.Errorf("%s is silent: a client of %s waited %v", silent.Name, n.Name, took)
						} else {
							t.Logf("%s is silent: a client of %s waited %v at most", silent.Name, n.Name, took)
						}
					})
				}
			}
			wg.Wait()
			cancel()
			c.Heal()
			time.Sleep(settle)
			awaitReady(t, c.Nodes...)
		}
		end(t, c)
	})
}

// TestFlappingNode: a node that comes and goes every few seconds gets what it missed and leads nothing.
func TestFlappingNode(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Plaintext: true, Workers: true})
		flapping, system := c.Nodes[1], topology.NodeID("")
		if _, system = leads(c, ""); system == flapping.Name {
			flapping = c.Nodes[2]
		}
		const objects = 100
		putCopies(t, c.Nodes[5], 0, objects)
		appended := func() (bytes int64) {
			for _, n := range c.Nodes {
				for _, d := range n.Process().(cores.Node).Core.Controller.Drives() {
					bytes += d.Stats().AppendedBytes
				}
			}
			return bytes
		}
		before, led := appended(), 0
		const flaps = 6
		for i := range flaps {
			c.CutNode(flapping, i%2 == 0)
			time.Sleep(5 * time.Second)
			putCopies(t, c.Nodes[5], objects+i, 1)
			c.Heal()
			for range 25 {
				time.Sleep(time.Second)
				if any, _ := leads(c, flapping.Name); any {
					led++
				}
			}
		}
		wrote := appended() - before
		t.Logf("%d times away: %d bytes written for %d objects of %d bytes; it led for %d s", flaps, wrote, flaps, len(copyBody(0)), led)
		if led > 0 {
			t.Error("a node that comes and goes leads metadata")
		}
		if most := flaps * 3 * metapb.SealedBytes(int64(len(copyBody(0))), true); wrote > most {
			t.Errorf("%d bytes were written, want at most %d for three encrypted copies of each new object", wrote, most)
		}
		end(t, c)
	})
}

// TestReadsWaitForALeader: while the nodes find a leader of the system group, for longer than their sessions last,
// reads wait and none is refused. A node that stays alone says so in the end, instead of letting everybody wait.
func TestReadsWaitForALeader(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Plaintext: true})
		body := copyBody(1)
		if err := (harness.Bucket{Core: c.Nodes[0].Process().(cores.Node).Core, Name: cores.Bucket}).Put(t.Context(), "k", body); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.Nodes {
			c.CutNode(n, true)
		}
		var wg sync.WaitGroup
		for _, n := range c.Nodes {
			b := harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}
			wg.Go(func() {
				for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
					began := time.Now()
					if _, err := b.Get(t.Context(), "k"); err != nil {
						t.Errorf("%s refuses a read after %v: %v", n.Name, time.Since(began), err)
						return
					}
				}
			})
		}
		time.Sleep(3500 * time.Millisecond)
		c.Heal()
		wg.Wait()
		alone := c.Nodes[5]
		c.CutNode(alone, true)
		time.Sleep(10 * time.Second)
		began := time.Now()
		if _, err := (harness.Bucket{Core: alone.Process().(cores.Node).Core, Name: cores.Bucket}).Get(t.Context(), "k"); err == nil || time.Since(began) > time.Second {
			t.Errorf("%s is cut off and answers %v after %v", alone.Name, err, time.Since(began))
		}
		c.Heal()
		end(t, c)
	})
}
