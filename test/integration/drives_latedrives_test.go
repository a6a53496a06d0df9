//go:build integration

package integration

import (
	"bytes"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestDrivesAreMountedLate: after a power cut the nodes are up 20 s before their drives are mounted. Nothing is lost,
// whether metadata is encrypted or not, and after another start.
func TestDrivesAreMountedLate(t *testing.T) {
	tier.Integration(t)
	for _, encrypted := range []string{"never", "always"} {
		t.Run("encrypted "+encrypted, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { mountedLate(t, encrypted) })
		})
	}
}

func mountedLate(t *testing.T, encrypted string) {
	encrypt := encrypted != "never"
	c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true,
		Tune: harness.EncryptMetadata(encrypt)})
	defer end(t, c)
	store := func(n *netcluster.Node) linear.Gateway {
		return linear.Gateway{Objects: n.Process().(cores.Node).Core.Objects, Bucket: cores.Bucket}
	}
	want := bytes.Repeat([]byte("acknowledged "), 5000)
	testkit.Must(t, store(c.Nodes[0]).Put(t.Context(), "k", want, linear.Condition{}))
	time.Sleep(time.Minute)
	start := func() {
		t.Helper()
		done := make(chan error, len(c.Nodes))
		for _, n := range c.Nodes {
			go func() { done <- n.Start(t.Context()) }()
		}
		for range c.Nodes {
			testkit.Must(t, <-done)
		}
	}
	read := func(when string) {
		t.Helper()
		for _, n := range c.Nodes {
			if got, err := store(n).Get(t.Context(), "k"); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s %s reads %d bytes: %v", when, n.Name, len(got), err)
			}
		}
	}
	dirs := map[*netcluster.Node]string{}
	for _, n := range c.Nodes {
		dirs[n] = driveDirOf(n)
		testkit.Must(t, n.Stop())
		testkit.Must(t, n.FS().Rename(dirs[n], "/disk")) // the directory that it is mounted on is empty
		testkit.Must(t, n.FS().MkdirAll(dirs[n], 0o755))
	}
	start()
	time.Sleep(20 * time.Second)
	for _, n := range c.Nodes {
		if names, err := n.FS().List(dirs[n]); err != nil || len(names) > 0 {
			t.Errorf("%s has written %q where no disk is mounted, %v", n.Name, names, err)
		}
		testkit.Must(t, n.FS().RemoveAll(dirs[n]))
		testkit.Must(t, n.FS().Rename("/disk", dirs[n]))
	}
	time.Sleep(10 * time.Minute)
	awaitReady(t, c.Nodes...)
	read("once they are mounted")
	for _, n := range c.Nodes {
		testkit.Must(t, n.Stop())
	}
	start()
	time.Sleep(2 * time.Minute)
	awaitReady(t, c.Nodes...)
	read("after another start")
}
