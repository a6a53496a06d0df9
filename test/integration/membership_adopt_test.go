//go:build integration

package integration

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"
	"testing"

	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// contents are the digests of all versions in Bucket, by key and version.
func contents(t *testing.T, c *core.Core) map[string][32]byte {
	t.Helper()
	all := map[string][32]byte{}
	list, err := c.Objects.ListVersions(t.Context(), harness.Account, &objects.ListVersionsInput{Bucket: cores.Bucket, Max: 1000})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range list.Versions {
		name := fmt.Sprintf("%s %s latest=%v", v.Key, v.VersionID, v.Latest)
		if v.DeleteMarker {
			all[name] = [32]byte{}
			continue
		}
		body, err := harness.ReadObject(t.Context(), c.Objects, &objects.GetInput{Bucket: cores.Bucket, Key: v.Key, VersionID: v.VersionID})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		all[name] = sha256.Sum256(body)
	}
	return all
}

// TestOneProcessStaysApart: a store of one process that is to begin a cluster does not do so where it was told to look
// for another one.
func TestOneProcessStaysApart(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 2, NodesPerZone: 1, Seed: seed.Of(t), Logf: t.Logf, Log: *verbose})
		there, n := c.Nodes[0], c.Nodes[1]
		if err := there.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		o := harness.Options{FS: n.FS(), Dir: n.Dir, Zones: 1, DrivesPerZone: 1}
		open := func(want string) {
			t.Helper()
			one, err := harness.Open(t.Context(), o)
			if err == nil {
				err = one.Close()
			}
			if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		open("")
		host := c.Net.Host(n.Place())
		one := o
		o.Env = func(env *core.Env) { env.Listen, env.Dial = cores.ListenOn(host), host.Dial }
		o.Config = func(cfg *config.Config) {
			cfg.Node, cfg.Zone, cfg.ClusterListen, cfg.ClusterAdvertise = "b1", "a", n.Address, n.Address
			cfg.ClusterInit, cfg.Join = true, []string{there.Address}
		}
		open("leave " + there.Address + " out of --join")
		o = one
		open("")
		host.Kill()
		end(t, c)
	})
}

// TestOneProcessBecomesSixNodes: a store of one process with one drive is started as the first node of a cluster, which
// others join. It keeps all versions, and its metadata comes to lie on five nodes.
func TestOneProcessBecomesSixNodes(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Logf: t.Logf, Log: *verbose})
		first := c.Nodes[0]
		one := harness.MustOpen(t, harness.Options{FS: first.FS(), Dir: first.Dir, Zones: 1, DrivesPerZone: 1})
		b, err := harness.MakeBucket(t.Context(), one, cores.Bucket)
		if err == nil {
			err = one.Objects.PutBucketVersioning(t.Context(), harness.Account, cores.Bucket, true)
		}
		for i := range 40 {
			if err == nil {
				err = b.Put(t.Context(), fmt.Sprintf("k%d", i%25), bytes.Repeat([]byte{byte(i)}, []int{10, 5_000, 200_000, 3 << 20}[i%4]))
			}
		}
		if err == nil {
			_, err = one.Objects.DeleteObject(t.Context(), harness.Account, cores.Bucket, objects.DeleteItem{Key: storage.Key("k3")})
		}
		if err != nil {
			t.Fatal(err)
		}
		before := contents(t, one)
		if err := one.Close(); err != nil {
			t.Fatal(err)
		}
		if err := cores.Start(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		wait.NoError(t, patience, func() error {
			nodes := map[string]int{}
			for id, g := range coreAt(first).Controller.Topology().Groups {
				for _, r := range g.Replicas {
					if r.Voter {
						nodes[fmt.Sprintf("group %d", id)]++
					}
				}
			}
			if want := (map[string]int{"group 1": 5, "group 2": 5}); !maps.Equal(nodes, want) {
				return fmt.Errorf("voters: %v, want %v", nodes, want)
			}
			return nil
		})
		awaitReady(t, c.Nodes...)
		for _, n := range c.Nodes {
			if after := contents(t, n.Process().(cores.Node).Core); !maps.Equal(before, after) {
				t.Errorf("%s has %d versions, there were %d, or they differ", n.Name, len(after), len(before))
			}
		}
		serves(t, "after it", c.Nodes...)
		end(t, c)
	})
}
