//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"io"
	"path"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/keys/escrow"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// loseDataDir removes all that a stopped node has but its drives.
func loseDataDir(t *testing.T, n *netcluster.Node) {
	t.Helper()
	names, err := n.FS().List(n.Dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !strings.HasPrefix(name, "zone-") {
			if err := n.FS().RemoveAll(path.Join(n.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := vfsx.SyncDir(n.FS(), n.Dir); err != nil {
		t.Fatal(err)
	}
}

// installed has a package start its empty store in the data directory. In zone a, the drive would be in the way.
func installed(t *testing.T, n *netcluster.Node) {
	t.Helper()
	if n.Zone == "a" {
		return
	}
	c := harness.MustOpen(t, harness.Options{FS: n.FS(), Dir: n.Dir, Zones: 1, DrivesPerZone: 1, Workers: true})
	time.Sleep(time.Minute)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

// share is the file keys.share of a node's only drive.
func share(t *testing.T, n *netcluster.Node) []byte {
	t.Helper()
	f, err := n.FS().Open(path.Join(n.Dir, "zone-"+string(n.Zone), "drive-1", "keys.share"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// prepareDataDir does what commands do before they restore key files, and returns the node's configuration.
func prepareDataDir(t *testing.T, n *netcluster.Node, plaintext bool) config.Config {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = n.Dir, 1, 1
	cfg.Node, cfg.Zone, cfg.ClusterListen, cfg.ClusterAdvertise = string(n.Name), string(n.Zone), n.Address, n.Address
	cfg.ClusterPlaintext = plaintext
	if err := core.MakeWayForDrives(t.Context(), &cfg, core.Env{FS: n.FS()}); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// restoreKeys is 'cairn restore keys' at a node that is stopped.
func restoreKeys(t *testing.T, n *netcluster.Node, plaintext bool, shares ...[]byte) escrow.RestoreResult {
	t.Helper()
	cfg := prepareDataDir(t, n, plaintext)
	out, err := escrow.RestoreKeyFiles(n.FS(), &cfg, shares)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestDataDirectoriesAreLost loses the data directories of one node, then of all, while the drives survive. Shares of a
// majority of the drives give them back, and one drive alone gives nothing. At last, one export restores all nodes.
func TestDataDirectoriesAreLost(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true})
		body := bytes.Repeat([]byte("secret"), 10_000)
		put := func(key string) {
			t.Helper()
			in := &objects.PutInput{Bucket: cores.Bucket, Key: storage.Key(key), Body: harness.NewBody(body), Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}}
			if _, err := c.Nodes[0].Process().(cores.Node).Core.Objects.PutObject(t.Context(), harness.Account, in); err != nil {
				t.Fatal(err)
			}
		}
		check := func(key string) {
			t.Helper()
			for _, n := range c.Nodes {
				if got, err := (harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}).Get(t.Context(), key); err != nil || !bytes.Equal(got, body) {
					t.Errorf("%s reads %s: %d bytes, %v", n.Name, key, len(got), err)
				}
			}
		}
		put("before")
		time.Sleep(5 * time.Minute) // until the drives have copies of the keys
		export, err := c.Nodes[0].Process().(cores.Node).Core.Escrow.Export(t.Context())
		testkit.Must(t, err)
		saved, err := escrow.StartKeysOf(export)
		testkit.Must(t, err)
		if s := c.Nodes[1].Process().(cores.Node).Core.Status(t.Context()).Secrets; len(s) != 1 || !s[0].Exported || len(s[0].Nodes) != 3 || len(s[0].Splits[0].Drives) != 3 {
			t.Errorf("got %+v, want one exported secret on three nodes and drives", s)
		}
		for round, lost := range [][]*netcluster.Node{c.Nodes[1:2], c.Nodes, c.Nodes} {
			for _, n := range lost {
				if err := n.Stop(); err != nil {
					t.Fatal(err)
				}
				loseDataDir(t, n)
				installed(t, n)
			}
			for _, n := range lost {
				if got := restoreKeys(t, n, false); len(got.Restored) > 0 || !strings.Contains(got.Why, "2 of the store's 3 drives are needed") {
					t.Errorf("%s alone: %+v", n.Name, got)
				}
				if round == 2 {
					cfg := prepareDataDir(t, n, false)
					if got, err := saved.Restore(n.FS(), &cfg); err != nil || len(got.Restored) != 3 || len(got.Lost) > 0 {
						t.Errorf("%s with the export: %+v, %v", n.Name, got, err)
					}
				} else if got := restoreKeys(t, n, false, share(t, c.Nodes[0]), share(t, c.Nodes[2])); len(got.Restored) != 3 || len(got.Lost) > 0 {
					t.Errorf("%s with the others: %+v", n.Name, got)
				}
			}
			for _, n := range lost {
				if err := n.Start(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Minute)
			awaitReady(t, c.Nodes...)
			check("before")
			put(fmt.Sprint("after", round))
			check(fmt.Sprint("after", round))
		}
		end(t, c)
	})
}

// TestPlaintextNodesReturn loses the data directories of a cluster without TLS. Such nodes have no secret in common:
// each starts with its own drives alone.
func TestPlaintextNodesReturn(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t), Workers: true, Plaintext: true})
		if err := c.Stores()[0].Put(t.Context(), "k", []byte("body"), linear.Condition{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // until the drives have copies of the keys
		for _, n := range c.Nodes {
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
			loseDataDir(t, n)
			installed(t, n)
			if got := restoreKeys(t, n, true); len(got.Restored) != 2 || len(got.Lost) > 0 {
				t.Errorf("%s: %+v", n.Name, got)
			}
		}
		for _, n := range c.Nodes {
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		awaitReady(t, c.Nodes...)
		for i, s := range c.Stores() {
			if got, err := s.Get(t.Context(), "k"); err != nil || string(got) != "body" {
				t.Errorf("%s reads %q, %v", c.Nodes[i].Name, got, err)
			}
		}
		end(t, c)
	})
}
