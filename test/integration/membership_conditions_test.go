//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// conditionAt waits until a node's status has a condition, or has it no more.
func conditionAt(t *testing.T, n *netcluster.Node, id string, there bool) (c status.Condition) {
	t.Helper()
	wait.NoError(t, 5*time.Minute, func() error {
		all := coreAt(n).Status(t.Context()).Conditions
		i := slices.IndexFunc(all, func(c status.Condition) bool { return c.ID() == id })
		if (i >= 0) != there {
			return fmt.Errorf("%s: %v expected at %s, which has %+v", id, there, n.Name, all)
		}
		if there {
			c = all[i]
		}
		return nil
	})
	return c
}

// TestConditionsOfNodes: nodes with other root credentials, nodes that are down, and the loss of a majority are
// reported by those that run, with advice that works then, until they are over.
func TestConditionsOfNodes(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Plaintext: true, Logf: t.Logf, Log: *verbose, Root: func(node string) string {
			if node == "c1" {
				return "other"
			}
			return "usual"
		}})
		if err := cores.Start(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		defer end(t, c)
		first := c.Nodes[0]
		time.Sleep(settle)
		awaitSpread(t, c.Nodes...)
		conditionAt(t, first, "credentials:c1", true)
		conditionAt(t, first, "node-away:b1", false)
		c.Nodes[1].Kill()
		awaitCondition(t, first, "node-away", "b1", "a new join token, or remove it")
		c.Nodes[2].Kill()
		conditionAt(t, first, "metadata:1", true)
		if is := conditionAt(t, first, "node-away:b1", true); strings.Contains(is.Text, "remove it") {
			t.Errorf("no node can leave without a majority: %+v", is)
		}
		if first.Process().(cores.Node).Core.Ready() == nil {
			t.Error("ready without metadata")
		}
		for _, n := range c.Nodes[1:] {
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		conditionAt(t, first, "metadata:1", false)
		conditionAt(t, first, "node-away:b1", false)
	})
}
