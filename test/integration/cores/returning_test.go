package cores

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/cluster"
	"cairn/server/status"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// inBothFormats runs a test before and after the upgrade from 0.4.0 is final, on machines with one drive each.
func inBothFormats(t *testing.T, machines int, test func(t *testing.T, c *netcluster.Cluster)) {
	for _, format := range []cluster.Format{cluster.Format4, cluster.Format5} {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := startInFormat(t, format, slices.Repeat([]int{1}, machines)...)
				defer end(t, c)
				awaitCopies(t, c)
				test(t, c)
				if got := coreAt(c.Nodes[0]).Controller.Topology().Format; got != format {
					t.Errorf("the store has format %d, want %d", got, format)
				}
			})
		})
	}
}

// awaitCopies waits until every node has a working replica of each group, and no other replica.
func awaitCopies(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	wait.NoError(t, 3*time.Minute, func() error {
		time.Sleep(2 * time.Second)
		for _, n := range c.Nodes {
			s := coreAt(n).Status(t.Context())
			if !s.Ready || len(s.Groups) != len(coreAt(n).Groups.Status()) || slices.ContainsFunc(s.Groups, func(g status.Group) bool {
				return len(g.Replicas) != len(c.Nodes) || slices.ContainsFunc(g.Replicas, func(r status.Replica) bool { return r.State != "leader" && r.State != "follower" })
			}) {
				return fmt.Errorf("%s has %+v and reports %+v, want a copy of each group on each node", n.Name, coreAt(n).Groups.Status(), s.Groups)
			}
		}
		return nil
	})
}

// wantOneHistory checks that all nodes have the writes, and see those of each other.
func wantOneHistory(t *testing.T, c *netcluster.Cluster, w written) {
	t.Helper()
	for _, n := range c.Nodes {
		w.add(t, n)
	}
	awaitCopies(t, c)
	for _, n := range c.Nodes {
		w.check(t, n)
	}
}

func splitAt(t *testing.T, n *netcluster.Node, g cluster.GroupID, key storage.Key) (child cluster.GroupID) {
	t.Helper()
	wait.NoError(t, time.Minute, func() (err error) {
		child, err = coreAt(n).Splits.Split(t.Context(), g, cluster.Pos{Bucket: 1, Key: key})
		return err
	})
	return child
}

func TestRangeThatARecoveredSnapshotNeverKnewIsReplaced(t *testing.T) {
	tier.Integration(t)
	for name, again := range map[string]bool{"whole": false, "split again": true} {
		t.Run(name, func(t *testing.T) {
			inBothFormats(t, 2, func(t *testing.T, c *netcluster.Cluster) {
				a, b := c.Nodes[0], c.Nodes[1]
				var w written
				w.add(t, a)
				time.Sleep(time.Second) // for the snapshot to have the last write
				putBack := snapshotOf(t, b, func(string) bool { return true })
				awaitSecondary(t, b)
				splitAt(t, a, splitAt(t, a, cluster.FirstRange, "m"), "zz")
				testkit.Must(t, errors.Join(b.Stop(), b.Start(t.Context())))
				awaitSecondary(t, b)
				a.Kill()
				putBack()
				testkit.Must(t, b.Start(t.Context()))
				recoverAt(t, b)
				if w.add(t, b); again {
					splitAt(t, b, cluster.FirstRange, "m")
				}
				testkit.Must(t, a.Start(t.Context()))
				wantOneHistory(t, c, w)
				b.Kill()
				recoverAt(t, a)
				w.check(t, a)
			})
		})
	}
}

// replaceReplicas gives nodes new replicas of all groups, one node after the other.
func replaceReplicas(t *testing.T, c *netcluster.Cluster, nodes ...*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		for id := range coreAt(n).Groups.Ends() {
			coreAt(n).Groups.Distrust(id, errors.New("stopped by the test"))
		}
		time.Sleep(time.Minute)
		awaitCopies(t, c)
	}
}

// The lost nodes have a majority of their own, and later terms than the recovery.
func TestReplicasThatARecoveryCouldNotNameYield(t *testing.T) {
	tier.Integration(t)
	for name, cutOff := range map[string]bool{"restarted": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			inBothFormats(t, 3, func(t *testing.T, c *netcluster.Cluster) {
				lost, survivor := c.Nodes[:2], c.Nodes[2]
				var w written
				w.add(t, survivor)
				time.Sleep(time.Second) // for the snapshot to have the last write
				putBack := snapshotOf(t, survivor, func(string) bool { return true })
				awaitCopies(t, c)
				replaceReplicas(t, c, lost...)
				for range 3 {
					testkit.Must(t, errors.Join(lost[0].Stop(), lost[1].Stop(), lost[0].Start(t.Context()), lost[1].Start(t.Context())))
					awaitCopies(t, c)
				}
				if cutOff {
					c.CutNode(survivor, false)
				} else {
					lost[0].Kill()
					lost[1].Kill()
				}
				putBack()
				testkit.Must(t, survivor.Start(t.Context()))
				recoverAt(t, survivor)
				if w.add(t, survivor); cutOff {
					c.Heal()
					time.Sleep(10 * time.Second)
				} else {
					testkit.Must(t, errors.Join(lost[0].Start(t.Context()), lost[1].Start(t.Context())))
				}
				wantOneHistory(t, c, w)
			})
		})
	}
}
