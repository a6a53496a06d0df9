//go:build integration

package integration

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// movingCluster is a cluster whose nodes get new addresses. Packets to former addresses vanish, as behind a new router.
type movingCluster struct {
	*netcluster.Cluster
	join    []string
	current atomic.Pointer[[]string]
}

func beginMoving(t *testing.T, zones, nodesPerZone int) *movingCluster {
	c := &movingCluster{}
	c.Cluster = cores.New(cores.Options{
		Zones: zones, NodesPerZone: nodesPerZone, Logf: t.Logf,
		Config: func(cfg *config.Config) { cfg.Join = c.join },
		Env: func(env *core.Env) {
			dial := env.Dial
			env.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if current := c.current.Load(); current != nil && !slices.Contains(*current, addr) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return dial(ctx, addr)
			}
		},
	})
	testkit.Must(t, cores.Start(t.Context(), c.Cluster))
	time.Sleep(time.Minute) // until the metadata is on all nodes
	return c
}

// move stops nodes, and gives them addresses in another network.
func (c *movingCluster) move(network string, nodes ...*netcluster.Node) {
	for _, n := range nodes {
		n.Kill()
		n.Address = fmt.Sprintf("%s.%s:9002", n.Name, network)
	}
	var current []string
	for _, n := range c.Nodes {
		current = append(current, n.Address)
	}
	c.current.Store(&current)
}

func restartAll(t *testing.T, nodes ...*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Kill()
		testkit.Must(t, n.Start(t.Context()))
	}
}

// awaitAddresses waits until all nodes are ready, and each has recorded the present addresses.
func (c *movingCluster) awaitAddresses(t *testing.T) {
	t.Helper()
	awaitReady(t, c.Nodes...)
	wait.NoError(t, patience, func() error {
		for _, at := range c.Nodes {
			for _, n := range c.Nodes {
				if got := coreAt(at).Controller.Topology().Nodes[n.Name].Addresses; !slices.Equal(got, []string{n.Address}) {
					return fmt.Errorf("want %s to record %s, got %v", at.Name, n.Address, got)
				}
			}
		}
		return nil
	})
}

func TestNodeThatHasMovedAnnouncesItsAddress(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginMoving(t, 3, 1)
		defer end(t, c.Cluster)
		awaitSpread(t, c.Nodes...)
		var w written
		for _, n := range c.Nodes {
			c.move("new", n)
			restartAll(t, n)
			c.awaitAddresses(t)
			w.add(t, n)
		}
		w.check(t, c.Nodes[0])
	})
}

func TestOneKnownAddressIsEnoughWhenAllNodesHaveMoved(t *testing.T) {
	tier.Integration(t)
	for _, size := range [][2]int{{2, 1}, {3, 1}, {3, 2}} {
		t.Run(fmt.Sprint(size[0]*size[1], " nodes"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := beginMoving(t, size[0], size[1])
				defer end(t, c.Cluster)
				a, last := c.Nodes[0], c.Nodes[len(c.Nodes)-1]
				for i := range 10 { // nodes remember these addresses
					c.join = append(c.join, fmt.Sprintf("former%d:9002", i))
				}
				restartAll(t, c.Nodes...)
				c.awaitAddresses(t)
				var w written
				w.add(t, a)
				time.Sleep(10 * time.Second)

				c.move("new", c.Nodes...)
				c.join = nil
				restartAll(t, c.Nodes...)
				awaitCondition(t, last, "node-away", "a1", "a1 (a1:9002)")
				awaitCondition(t, last, "node-away", "a1", "--join")

				c.join = []string{a.Address}
				restartAll(t, c.Nodes...)
				c.awaitAddresses(t)
				w.add(t, last)

				c.join = nil
				time.Sleep(10 * time.Second)
				for _, n := range c.Nodes {
					n.Kill()
				}
				restartAll(t, c.Nodes...)
				c.awaitAddresses(t)
				w.check(t, last)
			})
		})
	}
}

func TestExclusionNamesTheAddressThatANodeNoLongerHas(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := beginMoving(t, 3, 1)
		defer end(t, c.Cluster)
		awaitSpread(t, c.Nodes...)
		moved := c.Nodes[2]
		c.current.Store(&[]string{c.Nodes[0].Address, c.Nodes[1].Address}) // it still advertises its former address
		restartAll(t, moved)
		wait.NoError(t, patience, func() error {
			time.Sleep(time.Second)
			all := coreAt(c.Nodes[0]).Status(t.Context()).Warnings
			if !slices.ContainsFunc(all, func(w string) bool { return strings.Contains(w, "excluded") && strings.Contains(w, moved.Address) }) {
				return fmt.Errorf("want an exclusion that names %s, got %q", moved.Address, all)
			}
			return nil
		})
	})
}
