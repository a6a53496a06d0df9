//go:build integration

package integration

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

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

// clocks are how far those of the nodes are ahead.
type clocks struct {
	mu    sync.Mutex
	ahead map[string]time.Duration
}

func (c *clocks) of(node string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ahead[node]
}

func (c *clocks) set(ahead time.Duration, nodes ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		c.ahead[n] = ahead
	}
}

// wrongClocks runs fn on three nodes, a1, b1 and c1, that serve.
func wrongClocks(t *testing.T, fn func(t *testing.T, c *netcluster.Cluster, wall *clocks)) {
	bubble.Test(t, func(t *testing.T) {
		wall := &clocks{ahead: map[string]time.Duration{}}
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Plaintext: true, Ahead: wall.of})
		fn(t, c, wall)
		end(t, c)
	})
}

// serves checks that buckets can be made and objects written and read through each of the nodes, and that all their
// drives are recorded as active.
func serves(t *testing.T, what string, nodes ...*netcluster.Node) {
	t.Helper()
	for i, n := range nodes {
		core := n.Process().(cores.Node).Core
		if _, err := harness.MakeBucket(t.Context(), core, fmt.Sprintf("%s-%d", strings.ReplaceAll(what, " ", "-"), i)); err != nil {
			t.Errorf("%s: a bucket through %s: %v", what, n.Name, err)
		}
		s := n.Process().Gateway()
		if err := s.Put(t.Context(), what, linear.Value(1).Body(), linear.Condition{}); err != nil {
			t.Errorf("%s: %s writes: %v", what, n.Name, err)
		}
		if _, err := s.Get(t.Context(), what); err != nil {
			t.Errorf("%s: %s reads: %v", what, n.Name, err)
		}
		for _, d := range core.Controller.Topology().SortedDrives() {
			if d.Node == n.Name && d.State != topology.DriveActive {
				t.Errorf("%s: the drive of %s is recorded as %s", what, n.Name, d.State)
			}
		}
	}
}

// awaitClockWarning waits until status, asked at a node, names the clock of another one, or none.
func awaitClockWarning(t *testing.T, at *netcluster.Node, node string) {
	t.Helper()
	wait.NoError(t, time.Minute, func() error {
		all := strings.Join(at.Process().(cores.Node).Core.Status(t.Context()).Warnings, "\n")
		if node == "" && strings.Contains(all, "clock") || node != "" && !strings.Contains(all, "The clock of node "+node+" is ") {
			return fmt.Errorf("status at %s says %q, it should name the clock of %q", at.Name, all, node)
		}
		return nil
	})
}

// All clocks were an hour ahead once, and are right again. Commands were issued by the right clock and refused as too
// late for that hour: no bucket could be made, no drive reported.
func TestClocksWereAhead(t *testing.T) {
	tier.Integration(t)
	wrongClocks(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
		wall.set(time.Hour, "a1", "b1", "c1")
		serves(t, "ahead", c.Nodes...)
		wall.set(0, "a1", "b1", "c1")
		serves(t, "back", c.Nodes...)
		if err := c.Nodes[1].Stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if err := c.Nodes[1].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		awaitReady(t, c.Nodes...)
		serves(t, "restarted", c.Nodes...)
	})
}

// A node comes back with a clock that is an hour behind: its drives were never reported.
func TestClockBehind(t *testing.T) {
	tier.Integration(t)
	wrongClocks(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
		n := c.Nodes[2]
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		wall.set(-time.Hour, "c1")
		time.Sleep(10 * time.Second)
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		awaitReady(t, c.Nodes...)
		serves(t, "behind", c.Nodes...)
		awaitClockWarning(t, c.Nodes[0], "c1")
		wall.set(0, "c1")
		awaitClockWarning(t, c.Nodes[0], "")
	})
}

// One of three nodes is down, and one of the others starts with a clock that is an hour ahead: no majority contradicted
// it, so that it led and moved the store's time.
func TestClockAheadWithOneOfThreeDown(t *testing.T) {
	tier.Integration(t)
	wrongClocks(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
		c.Nodes[2].Kill()
		if err := c.Nodes[0].Stop(); err != nil {
			t.Fatal(err)
		}
		wall.set(time.Hour, "a1")
		if err := c.Nodes[0].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		awaitReady(t, c.Nodes[:2]...)
		serves(t, "two of three", c.Nodes[:2]...)
		awaitClockWarning(t, c.Nodes[1], "a1")
		for _, n := range c.Nodes[:2] {
			if d := time.Until(time.UnixMilli(n.Process().(cores.Node).Core.Groups.TimeMS())); d > 10*time.Second {
				t.Errorf("the store's time is %v ahead, says %s", d, n.Name)
			}
		}
	})
}
