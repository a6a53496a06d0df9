//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestGrowAndShrink: what one node stored alone is written anew over six in three zones, and again over three when one
// of each zone leaves, of which one is lost: then the placement groups are wider than the store. Nobody asks for
// either, and any zone may go at the end.
func TestGrowAndShrink(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Workers: true, Plaintext: true, Logf: t.Logf, Log: *verbose})
		defer end(t, c)
		coreOf := func(n *netcluster.Node) harness.Bucket {
			return harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}
		}
		if err := c.Nodes[0].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		first := harness.MustMakeBucket(t, coreOf(c.Nodes[0]).Core, cores.Bucket)
		rnd := rand.New(rand.NewPCG(seed.Of(t), 1))
		objects := map[string][]byte{}
		for i, n := range []int{2000, 50_000, 130_000, 700_000, 2_500_000, 1500} {
			p := make([]byte, n)
			for j := range p {
				p[j] = byte(rnd.Uint32())
			}
			key := fmt.Sprint("k", i)
			if err := first.Put(t.Context(), key, p); err != nil {
				t.Fatal(err)
			}
			objects[key] = p
		}
		for _, n := range c.Nodes[1:] {
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		asked := first.Core
		within := func(what string, ok func(*topology.Topology) bool) {
			t.Helper()
			if wait.Met(time.Hour, func() bool { return ok(asked.Controller.Topology()) }) {
				return
			}
			st := asked.Status(t.Context())
			for _, pg := range asked.Controller.Topology().PGs {
				if pg.Closed || slices.ContainsFunc(pg.DirtySince, func(e storage.Epoch) bool { return e != 0 }) {
					t.Logf("%+v", pg)
				}
			}
			t.Fatalf("never: %s: %+v %v outgrown %v", what, st.Redundancy, st.Warnings, plan.NeedReencoding(asked.Controller.Topology()))
		}
		lies := func(scheme storage.Scheme) func(*topology.Topology) bool {
			return func(tp *topology.Topology) bool {
				there := false
				for _, pg := range tp.PGs {
					there = there || pg.Class == storage.Standard && pg.Scheme == scheme
				}
				return there && len(plan.NeedReencoding(tp)) == 0
			}
		}
		within("written anew over six nodes", lies(storage.Scheme{K: 3, M: 3}))
		if st := asked.Status(t.Context()); st.Redundancy.ReencodeObjects != 0 || !st.Proof.OK || !st.Plans[0].Met {
			t.Fatalf("%+v %+v %+v", st.Redundancy, st.Proof, st.Plans[0])
		}
		c.Nodes[5].Kill()
		for _, i := range []int{1, 3, 5} {
			if _, err := asked.Leave(t.Context(), status.RemovalTarget{Node: string(c.Nodes[i].Name)}, true, false); err != nil {
				t.Fatal(err)
			}
		}
		within("three nodes left", func(tp *topology.Topology) bool { return len(tp.SortedNodes()) == 3 })
		within("written anew over three nodes", lies(storage.Scheme{K: 1, M: 2}))
		for _, i := range []int{1, 3, 5} {
			if err := c.Nodes[i].Stop(); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(time.Minute)
		awaitSpread(t, c.Nodes[0], c.Nodes[2], c.Nodes[4])
		c.Nodes[0].Kill()
		time.Sleep(10 * time.Second)
		for _, i := range []int{2, 4} {
			for key, want := range objects {
				if got, err := coreOf(c.Nodes[i]).Get(t.Context(), key); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s reads %s: %d bytes of %d, %v", c.Nodes[i].Name, key, len(got), len(want), err)
				}
			}
		}
	})
}
