//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestAuthorityByAWrongClock: the authority is replaced by a command at a node whose clock is a month ahead, which the
// store tolerates otherwise. The cluster must live on.
func TestAuthorityByAWrongClock(t *testing.T) {
	tier.Integration(t)
	certified(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
		wall.set(30*24*time.Hour, "c1")
		time.Sleep(10 * time.Second)
		if err := c.Nodes[2].Process().(cores.Node).Core.RotateAuthority(t.Context()); err != nil {
			t.Log("refused, which is fine:", err)
		}
		time.Sleep(time.Minute)
		wall.set(0, "c1")
		time.Sleep(5 * time.Minute)
		whole(t, c)
	})
}

// TestStartWithAWrongClock: a node starts with a clock that is years ahead, and half a minute later NTP has corrected
// it.
func TestStartWithAWrongClock(t *testing.T) {
	tier.Integration(t)
	certified(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
		if err := c.Nodes[2].Stop(); err != nil {
			t.Fatal(err)
		}
		wall.set(3*365*24*time.Hour, "c1")
		if err := c.Nodes[2].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		wall.set(0, "c1")
		time.Sleep(5 * time.Minute)
		whole(t, c)
	})
}

// TestStartWithAClockBehind is the same with a clock that is behind.
func TestStartWithAClockBehind(t *testing.T) {
	tier.Integration(t)
	for _, days := range []int{30, 20 * 365} {
		certified(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
			time.Sleep(time.Minute)
			if err := c.Nodes[2].Stop(); err != nil {
				t.Fatal(err)
			}
			wall.set(-time.Duration(days)*24*time.Hour, "c1")
			if err := c.Nodes[2].Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(30 * time.Second)
			wall.set(0, "c1")
			time.Sleep(5 * time.Minute)
			whole(t, c)
		})
	}
}

// TestPowerCutAndWrongClocks: the same for all nodes at once, after a power cut, with clocks that are alike: a time
// server that is wrong, say.
func TestPowerCutAndWrongClocks(t *testing.T) {
	tier.Integration(t)
	certified(t, func(t *testing.T, c *netcluster.Cluster, wall *clocks) {
		for _, n := range c.Nodes {
			n.Kill()
		}
		wall.set(200*24*time.Hour, "a1", "b1", "c1")
		for _, n := range c.Nodes {
			go func() { _ = n.Start(t.Context()) }()
		}
		time.Sleep(time.Minute)
		wall.set(0, "a1", "b1", "c1")
		time.Sleep(5 * time.Minute)
		for _, n := range c.Nodes { // one after the other, as for an upgrade
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		whole(t, c)
	})
}

func certified(t *testing.T, fn func(t *testing.T, c *netcluster.Cluster, wall *clocks)) {
	bubble.Test(t, func(t *testing.T) {
		wall := &clocks{ahead: map[string]time.Duration{}}
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Ahead: wall.of})
		fn(t, c, wall)
		end(t, c)
	})
}

// whole checks that all nodes have a part in the cluster, also after all were started again.
func whole(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		p, ok := n.Process().(cores.Node)
		if !ok {
			t.Errorf("%s does not run", n.Name)
			continue
		}
		if err := p.Core.Ready(); err != nil {
			t.Errorf("5 minutes after the clocks are right: %s is not ready: %v", n.Name, err)
		}
	}
	if !t.Failed() {
		serves(t, "after", c.Nodes...)
	}
}
