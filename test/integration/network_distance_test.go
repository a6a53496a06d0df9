//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// roundTrip is that between two zones; inside a zone there is none.
const roundTrip = time.Millisecond

// apart puts the zones of a cluster at a distance from each other.
func apart(t *testing.T, c *netcluster.Cluster) {
	t.Helper()
	var rules netsim.Rules
	for _, n := range c.Nodes {
		if zone := string(n.Zone); n == c.Zone(n.Zone)[0] {
			rules.Rules = append(rules.Rules, netsim.Rule{From: "zone:" + zone, To: "!zone:" + zone, OneWay: true, Latency: netsim.Duration(roundTrip / 2)})
		}
	}
	if err := c.Sim.Set(rules); err != nil {
		t.Fatal(err)
	}
}

// leaderOfKeys is the zone where the range of all keys is led.
func leaderOfKeys(c *netcluster.Cluster) topology.Zone {
	for _, n := range c.Nodes {
		for _, g := range n.Process().(cores.Node).Core.Groups.Status() {
			if g.Local && g.Group != topology.SystemGroup {
				return n.Zone
			}
		}
	}
	return ""
}

// TestRoundTrips counts how often a request waits for another zone. Where the metadata is led in another zone, the way
// there and back is one more, since a write is committed only once its data is durable.
func TestRoundTrips(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 2, Seed: seed.Of(t), Plaintext: true})
		apart(t, c)
		leader := leaderOfKeys(c)
		for _, kind := range []struct {
			name     string
			bytes    int
			put, get int // where the leader is; one more elsewhere
		}{
			{"in the row", 500, 1, 0},
			{"small", 4 << 10, 2, 0},
			{"large", 1<<20 - 8<<10, 2, 1}, // in one stripe, even if it is encrypted,
		} {
			for _, n := range c.Nodes {
				b := harness.Bucket{Core: n.Process().(cores.Node).Core, Name: cores.Bucket}
				body := make([]byte, kind.bytes)
				put, get := time.Hour, time.Hour
				for i := range 8 { // some make connections, since each goes to other drives
					key := fmt.Sprintf("%s/%s/%d", kind.name, n.Name, i)
					began := time.Now()
					if err := b.Put(t.Context(), key, body); err != nil {
						t.Fatal(err)
					}
					put = min(put, time.Since(began))
					began = time.Now()
					if got, err := b.Get(t.Context(), key); err != nil || len(got) != kind.bytes {
						t.Fatal(len(got), err)
					}
					get = min(get, time.Since(began))
				}
				more := 0
				if n.Zone != leader {
					more = 1
				}
				t.Logf("%s, %s (metadata in zone %s): PUT %v, GET %v", kind.name, n.Name, leader, put, get)
				if most := time.Duration(kind.put+more) * roundTrip; put > most {
					t.Errorf("%s through %s: a PUT took %v, not %v", kind.name, n.Name, put, most)
				}
				if most := time.Duration(kind.get+more) * roundTrip; get > most {
					t.Errorf("%s through %s: a GET took %v, not %v", kind.name, n.Name, get, most)
				}
			}
		}
		end(t, c)
	})
}
