//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestClockJumpsAtTheLeader sets the clock of the node that leads a range three years ahead, for half a minute. The
// other nodes contradict it, so a rule that deletes after 30 days must delete nothing.
func TestClockJumpsAtTheLeader(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		wall := &clocks{ahead: map[string]time.Duration{}}
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Plaintext: true, Workers: true, Ahead: wall.of})
		defer end(t, c)
		store := func(n *netcluster.Node) linear.Gateway {
			return linear.Gateway{Objects: n.Process().(cores.Node).Core.Objects, Bucket: cores.Bucket}
		}
		for _, k := range []string{"a", "b", "c"} {
			if err := store(c.Nodes[0]).Put(t.Context(), k, linear.Value(1).Body(), linear.Condition{}); err != nil {
				t.Fatal(err)
			}
		}
		rule := &metapb.LifecycleRule{Id: "r", Filter: &metapb.LifecycleFilter{}, Expiration: &metapb.LifecycleExpiration{Days: 30}}
		if err := c.Nodes[0].Process().(cores.Node).Core.Objects.PutBucketLifecycle(t.Context(), harness.Account, cores.Bucket, &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{rule}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		wait.Until(t, patience, "a node leads the range", func() (led bool) {
			for _, n := range c.Nodes {
				for _, g := range n.Process().(cores.Node).Core.Groups.Status() {
					if g.Group == topology.FirstRange && g.Local {
						t.Log("leads:", n.Name)
						wall.set(3*365*24*time.Hour, string(n.Name))
						led = true
					}
				}
			}
			return led
		})
		time.Sleep(30 * time.Second)
		wall.set(0, "a1", "b1", "c1")
		time.Sleep(time.Minute)
		for _, k := range []string{"a", "b", "c"} {
			if _, err := store(c.Nodes[0]).Get(t.Context(), k); err != nil {
				t.Errorf("%s was deleted: %v", k, err)
			}
		}
	})
}
