//go:build integration

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const oneZoneSize = 300 << 10 // bytes, which three drives of a zone hold as 2+1

// threeOfAZone starts three nodes in zone a and one in each of two others.
func threeOfAZone(t *testing.T) (*netcluster.Cluster, *core.Core) {
	t.Helper()
	c := cores.New(cores.Options{Zones: 3, NodesPerZone: 4, Seed: seed.Of(t), Workers: true, Plaintext: true, Logf: t.Logf, Log: *verbose})
	for _, i := range []int{0, 1, 2, 4, 8} {
		if err := c.Nodes[i].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(settle)
	awaitSpread(t, running(c)...)
	first := c.Nodes[0].Process().(cores.Node).Core
	harness.MustMakeBucket(t, first, cores.Bucket)
	return c, first
}

// leave asks nodes to leave and waits until they have. word: it is said that they are lost for good where status wants
// to hear that.
func leave(t *testing.T, c *core.Core, word bool, nodes ...*netcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if _, err := c.Leave(t.Context(), status.RemovalTarget{Node: string(n.Name)}, true, true); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		wait.NoError(t, 8*time.Minute, func() error {
			if c.Controller.Topology().Nodes[n.Name].State == topology.NodeRemoved {
				return nil
			}
			said := strings.Join(c.Status(t.Context()).Warnings, "\n")
			if word && strings.Contains(said, "cairn cluster leave "+string(n.Name)+" --lost") {
				if err := c.GiveUp(t.Context(), status.RemovalTarget{Node: string(n.Name)}); err != nil {
					t.Log(err)
				}
			}
			return fmt.Errorf("%s is still there: %s", n.Name, said)
		})
	}
}

// wantOneAnswer waits until the data is healthy, and checks that nothing is said to be short or on its way then.
func wantOneAnswer(t *testing.T, c *core.Core) {
	t.Helper()
	wait.NoError(t, 20*time.Minute, func() error {
		s := c.Status(t.Context())
		r := &s.Redundancy
		if r.Whole && (r.AtRisk == nil || r.AtRisk.Objects > 0) {
			t.Fatalf("healthy and short at a time: %+v", r.AtRisk)
		}
		if !r.Whole || len(s.Moves) > 0 {
			return fmt.Errorf("neither healthy nor getting so: at risk %+v, moves %+v, lift %d, %+v", r.AtRisk, s.Moves, r.ReencodeObjects, r)
		}
		return nil
	})
}

// TestLeftoversKeepNobody: in a zone of three nodes writes are cut off. One node is retired, so what they left has two
// drives and no third one to go to; then the second one is lost for good, and another one takes its place. (The lost
// one never left: it was awaited for the last copies of what is nobody's.)
func TestLeftoversKeepNobody(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c, first := threeOfAZone(t)
		defer end(t, c)
		for i := range 100 {
			owner := storage.Owner{Bucket: 1, Key: storage.Key(fmt.Sprint("cut off ", i))}
			_, err := first.Bodies.Write(t.Context(), chunkio.WriteRequest{Owner: owner, Class: storage.OnezoneIA, Size: oneZoneSize,
				Body: bytes.NewReader(make([]byte, oneZoneSize)), BirthMS: first.Meta.NowMS})
			if err != nil {
				t.Fatal(err)
			}
		}
		leave(t, first, false, c.Nodes[2])
		wantOneAnswer(t, first)
		c.Nodes[1].Kill()
		time.Sleep(settle)
		if err := c.Nodes[3].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settle)
		awaitReady(t, c.Nodes[0], c.Nodes[3])
		leave(t, first, false, c.Nodes[1])
	})
}

// TestLostBeyondTheirZone: two of three nodes of a zone are lost for good, and with them objects that lie in that zone
// alone, while no other drive is there that could take their places. They leave once an operator says that they never
// return. (They stayed for ever.)
func TestLostBeyondTheirZone(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c, first := threeOfAZone(t)
		defer end(t, c)
		for i := range 40 {
			_, err := first.Objects.PutObject(t.Context(), harness.Account,
				&objects.PutInput{Bucket: cores.Bucket, Key: storage.Key(fmt.Sprint(i)), Body: harness.NewBody(make([]byte, oneZoneSize)),
					Attributes: &metapb.Attributes{StorageClass: string(storage.OnezoneIA)}})
			if err != nil {
				t.Fatal(err)
			}
		}
		c.Nodes[1].Kill()
		c.Nodes[2].Kill()
		time.Sleep(settle)
		leave(t, first, true, c.Nodes[1], c.Nodes[2])
		told := func() string {
			s, text := first.Status(t.Context()), &strings.Builder{}
			show.Status(text, &s, time.Now())
			return text.String()
		}
		// They are named as lost, and nobody is waited for or emptied.
		wait.NoError(t, 10*time.Minute, func() error {
			if s := told(); !strings.Contains(s, "DATA LOST: 40 objects") || strings.Contains(s, "until drives are back") || strings.Contains(s, "removing ") {
				return errors.New(s)
			}
			return nil
		})
	})
}
