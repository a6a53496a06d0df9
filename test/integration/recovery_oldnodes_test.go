//go:build integration

package integration

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// followerLag is the simulated time in which every replica gets an acknowledged write. The response needs only a
// majority.
const followerLag = time.Second

// snapshotOf restarts a node and copies the entries of its directory that include selects. The returned function stops
// the node and puts them back.
func snapshotOf(t *testing.T, n *netcluster.Node, include func(name string) bool) (putBack func()) {
	t.Helper()
	time.Sleep(followerLag)
	entries := func(fs vfs.FS) (paths []string) {
		names, err := fs.List(n.Dir)
		testkit.Must(t, err)
		for _, name := range names {
			if include(name) {
				paths = append(paths, path.Join(n.Dir, name))
			}
		}
		return paths
	}
	image := vfs.NewMem()
	testkit.Must(t, image.MkdirAll(n.Dir, 0o755))
	testkit.Must(t, n.Stop())
	for _, p := range entries(n.FS()) {
		_, err := vfs.Clone(n.FS(), image, p, p)
		testkit.Must(t, err)
	}
	testkit.Must(t, n.Start(t.Context()))
	return func() {
		testkit.Must(t, n.Stop())
		for _, p := range entries(n.FS()) {
			testkit.Must(t, n.FS().RemoveAll(p))
		}
		_, err := vfs.Clone(image, n.FS(), n.Dir, n.Dir, vfs.CloneSync)
		testkit.Must(t, err)
	}
}

func TestDataDirectoriesFromBeforeANewCAGetTheirKeysBack(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true})
		defer end(t, c)
		body := bytes.Repeat([]byte("secret"), 10_000)
		in := &objects.PutInput{Bucket: cores.Bucket, Key: "k", Body: harness.NewBody(body), Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}}
		if _, err := coreAt(c.Nodes[0]).Objects.PutObject(t.Context(), harness.Account, in); err != nil {
			t.Fatal(err)
		}
		var putBack []func()
		for _, n := range c.Nodes {
			putBack = append(putBack, snapshotOf(t, n, func(name string) bool { return !strings.HasPrefix(name, "zone-") }))
			awaitReady(t, c.Nodes...)
		}
		old := identityOf(t, c.Nodes[0]).Pin()
		rotate(t, c)
		awaitNewAuthority(t, c, old)
		time.Sleep(20 * time.Second) // until the drives have copies of the new files
		for _, put := range putBack {
			put()
		}
		for _, n := range c.Nodes {
			if err := n.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "cairn restore keys") {
				t.Fatalf("%s starts with %v, want advice to restore the keys", n.Name, err)
			}
			if got := restoreKeys(t, n, false); !slices.Equal(got.Lost, []string{"node.pem"}) {
				t.Errorf("%s alone restores %+v, want that node.pem needs more shares", n.Name, got)
			}
		}
		for _, n := range c.Nodes {
			if got := restoreKeys(t, n, false, share(t, c.Nodes[0]), share(t, c.Nodes[2])); !slices.Equal(got.Restored, []string{"node.pem"}) {
				t.Errorf("%s restores %+v with a majority of the shares, want node.pem", n.Name, got)
			}
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		awaitReady(t, c.Nodes...)
		for _, n := range c.Nodes {
			if got, err := (harness.Bucket{Core: coreAt(n), Name: cores.Bucket}).Get(t.Context(), "k"); err != nil || !bytes.Equal(got, body) {
				t.Errorf("%s reads %d bytes and %v, want the object", n.Name, len(got), err)
			}
		}
	})
}

func TestRecoverOnARolledBackNodeNamesTheNodeWithTheMetadata(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := startMachines(t, machines(t, false, 1, 1))
		defer end(t, c)
		primary, second := c.Nodes[0], c.Nodes[1]
		awaitProtection(t, primary, "Machine "+string(second.Name)+" can fail.")
		putBack := snapshotOf(t, primary, func(name string) bool { return strings.HasPrefix(name, "disk") })
		awaitReady(t, c.Nodes...)
		var w written
		w.add(t, primary)
		time.Sleep(10 * time.Second)
		putBack()
		if err := primary.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second)
		plan, err := coreAt(primary).Recovery.Plan(t.Context(), "")
		if err != nil || len(plan.Groups) == 0 || len(plan.Groups[0].Left) == 0 {
			t.Fatalf("the rolled-back node plans %+v and %v, want the copy on %s", plan, err, second.Name)
		}
		_, err = coreAt(primary).Recovery.Recover(t.Context(), plan.From, plan.Lost)
		if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "node "+string(second.Name)+" has a copy") {
			t.Fatalf("a recovery on the rolled-back node returns %v, want advice to run it on %s", err, second.Name)
		}
		plan, err = coreAt(second).Recovery.Plan(t.Context(), "")
		if err == nil {
			_, err = coreAt(second).Recovery.Recover(t.Context(), plan.From, plan.Lost)
		}
		if err != nil {
			t.Fatalf("the recovery of %+v failed: %v", plan, err)
		}
		w.check(t, second)
	})
}
