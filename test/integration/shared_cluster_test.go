//go:build integration

package integration

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/wait"
)

var (
	roundsFlag = flag.Int("cluster.rounds", 1, "how often each history is tried")
	verbose    = flag.Bool("cluster.log", false, "show what the nodes log")
)

// begin starts a cluster in the bubble it is called in.
func begin(t *testing.T, o cores.Options) *netcluster.Cluster {
	t.Helper()
	o.Logf, o.Log = t.Logf, *verbose
	c := cores.New(o)
	if err := cores.Start(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	time.Sleep(settle)
	awaitSpread(t, c.Nodes...)
	return c
}

// settle is how long metadata and placement groups usually take to spread over nodes that have just joined.
const settle = 20 * time.Second

// patience only bounds a test that fails.
const patience = 10 * time.Minute

// running returns the nodes that run.
func running(c *netcluster.Cluster) []*netcluster.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *netcluster.Node) bool { return n.Process() == nil })
}

// awaitReady waits until each of the nodes is ready, and knows none of their drives as down. Directly after a fault,
// nodes still report the state before it, so callers first let some time pass.
func awaitReady(t *testing.T, nodes ...*netcluster.Node) {
	t.Helper()
	wait.NoError(t, patience, func() error {
		for _, n := range nodes {
			if n.Process() == nil {
				return fmt.Errorf("%s does not run", n.Name)
			}
			if err := coreAt(n).Ready(); err != nil {
				return fmt.Errorf("%s is not ready: %w", n.Name, err)
			}
			for _, d := range coreAt(n).Controller.Topology().SortedDrives() {
				if d.State == topology.DriveDown && slices.Contains(names(nodes), string(d.Node)) {
					return fmt.Errorf("%s knows a drive of %s as down", n.Name, d.Node)
				}
			}
		}
		return nil
	})
}

// awaitSpread waits until the nodes are ready, and the metadata survives the loss of any one zone. Six nodes or more
// must have five voters. The nodes must be in three zones.
func awaitSpread(t *testing.T, nodes ...*netcluster.Node) {
	t.Helper()
	want := 3
	if len(nodes) >= 6 {
		want = 5
	}
	wait.NoError(t, patience, func() error {
		top := coreAt(nodes[0]).Controller.Topology()
		for id, g := range top.Groups {
			voters, most, byZone := 0, 0, map[topology.Zone]int{}
			for _, r := range g.Replicas {
				if zone := top.Drives[r.Drive].Zone; r.Voter {
					voters++
					byZone[zone]++
					most = max(most, byZone[zone])
				}
			}
			if voters < want || 2*most >= voters {
				return fmt.Errorf("group %d has the voters %v, want %d and a majority without any one zone", id, byZone, want)
			}
		}
		return nil
	})
	awaitReady(t, nodes...)
}

func end(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
