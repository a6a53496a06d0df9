//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"path"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestDisksAreMountedAfterTheStart cuts the power of a cluster. The nodes are up 20 s before their disks are mounted:
// the cluster has no leader, and no node has a topology. Once the disks are there, the cluster must come up without a
// restart.
func TestDisksAreMountedAfterTheStart(t *testing.T) {
	tier.Integration(t)
	for _, late := range []int{3, 2} {
		t.Run(fmt.Sprintf("%d of 3 nodes", late), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Plaintext: true})
				defer end(t, c)
				want := bytes.Repeat([]byte("acknowledged "), 5000)
				if err := gatewayOf(c.Nodes[0]).Put(t.Context(), "k", want, linear.Condition{}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				startWithoutDisks(t, c, late, 20*time.Second)
				time.Sleep(time.Minute)
				awaitReady(t, c.Nodes...)
				for _, n := range c.Nodes {
					if got, err := gatewayOf(n).Get(t.Context(), "k"); err != nil || !bytes.Equal(got, want) {
						t.Errorf("%s reads %d bytes: %v", n.Name, len(got), err)
					}
					awaitDrive(t, n)
				}
			})
		})
	}
}

func gatewayOf(n *netcluster.Node) linear.Gateway {
	return linear.Gateway{Objects: n.Process().(cores.Node).Core.Objects, Bucket: cores.Bucket}
}

// startWithoutDisks stops all nodes and starts them together, the first of them with empty directories where their
// disks belong. The disks are mounted after a while.
func startWithoutDisks(t *testing.T, c *netcluster.Cluster, late int, after time.Duration) {
	t.Helper()
	dirs := make([]string, late)
	for i, n := range c.Nodes {
		if i < late {
			dirs[i] = driveDirOf(n)
		}
		testkit.Must(t, n.Stop())
		if i < late {
			swap(t, n, dirs[i], "disk", "")
		}
	}
	started := make(chan error, len(c.Nodes))
	for _, n := range c.Nodes {
		go func() { started <- n.Start(t.Context()) }()
	}
	for range c.Nodes {
		testkit.Must(t, <-started)
	}
	time.Sleep(after)
	for i, n := range c.Nodes[:late] {
		testkit.Must(t, n.FS().RemoveAll(dirs[i]))
		testkit.Must(t, n.FS().Rename(path.Join(n.Dir, "disk"), dirs[i]))
	}
}
