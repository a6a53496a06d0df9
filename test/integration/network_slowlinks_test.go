//go:build integration

package integration

import (
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// onSlowLinks runs load in three zones, and expects it to succeed. load calls limit when the links shall become slow.
func onSlowLinks(t *testing.T, link netsim.Rule, load func(t *testing.T, c *netcluster.Cluster, limit func())) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, DrivesPerNode: 2, Seed: seed.Of(t), Plaintext: true, Workers: true,
			Config: func(c *config.Config) { c.BufferBytes = 95 << 20 }}) // the default would grow with the machine
		defer end(t, c)
		defer c.Heal()
		load(t, c, func() { setLinks(t, c, link) })
	})
}

func thinLink(mbit int64) netsim.Rule {
	return netsim.Rule{Bandwidth: mbit * 125_000, Latency: netsim.Duration(time.Millisecond)}
}

// startPuts writes objects through a node in parallel.
func startPuts(t *testing.T, running *sync.WaitGroup, n *netcluster.Node, count, size int) {
	body := make([]byte, size)
	for i := range count {
		running.Go(func() {
			if err := (harness.Bucket{Core: coreAt(n), Name: cores.Bucket}).Put(t.Context(), fmt.Sprint(n.Name, "-", i), body); err != nil {
				t.Errorf("PUT through %s: %v", n.Name, err)
			}
		})
	}
}

// expectSessions checks for a while that every node keeps its session.
func expectSessions(t *testing.T, c *netcluster.Cluster, span time.Duration) {
	for began := time.Now(); time.Since(began) < span; time.Sleep(100 * time.Millisecond) {
		for _, n := range c.Nodes {
			if !coreAt(n).Controller.InSession() {
				t.Errorf("%s has lost its session after %v", n.Name, time.Since(began))
				return
			}
		}
	}
}

func TestSlowLinksCarryMoreGetsThanFitIntoMemory(t *testing.T) {
	onSlowLinks(t, thinLink(5), func(t *testing.T, c *netcluster.Cluster, limit func()) {
		via := coreAt(c.Nodes[0])
		testkit.Must(t, harness.Bucket{Core: via, Name: cores.Bucket}.Put(t.Context(), "k", testkit.Content(1, 2<<20)))
		limit()
		var running sync.WaitGroup
		for range 128 {
			running.Go(func() {
				obj, err := via.Objects.GetObject(t.Context(), harness.Account, &objects.GetInput{Bucket: cores.Bucket, Key: "k"})
				if err == nil {
					defer obj.Close()
					err = obj.Send(io.Discard)
				}
				if err != nil {
					t.Errorf("GET: %v", err)
				}
			})
		}
		running.Wait()
	})
}

func TestSlowLinksCarryUploadsAcrossARestart(t *testing.T) {
	onSlowLinks(t, thinLink(5), func(t *testing.T, c *netcluster.Cluster, limit func()) {
		limit()
		var running sync.WaitGroup
		defer running.Wait()
		startPuts(t, &running, c.Nodes[0], 10, 8<<20)
		time.Sleep(20 * time.Second)
		testkit.Must(t, c.Nodes[2].Stop())
		time.Sleep(10 * time.Second)
		testkit.Must(t, c.Nodes[2].Start(t.Context()))
	})
}

func TestSlowLinksKeepSessionsUnderUploadsInAllZones(t *testing.T) {
	onSlowLinks(t, thinLink(2), func(t *testing.T, c *netcluster.Cluster, limit func()) {
		time.Sleep(time.Minute) // a new cluster may still move its leaders; see docs/guides/hardware.md#sizing
		limit()
		var running sync.WaitGroup
		for _, n := range c.Nodes {
			startPuts(t, &running, n, 8, 1<<20)
		}
		expectSessions(t, c, 25*time.Second)
		running.Wait()
	})
}

func TestSlowLinksKeepSessionsWithALongRoundTrip(t *testing.T) {
	onSlowLinks(t, netsim.Rule{Latency: netsim.Duration(225 * time.Millisecond)}, func(t *testing.T, c *netcluster.Cluster, limit func()) {
		time.Sleep(time.Minute) // a new cluster may still move its leaders; see docs/guides/hardware.md#sizing
		limit()
		expectSessions(t, c, 10*time.Second)
	})
}
