package rpc

import (
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
)

func TestRoundTripFollowsTheLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		sim := netsim.New(1)
		defer sim.Close()
		network, store := memnet.New(sim), func() string { return storeID }
		l, err := network.Host(netsim.Place{Node: "b"}).Listen("b:1")
		if err != nil {
			t.Fatal(err)
		}
		s := NewServer(ServerConfig{Self: "b", StoreID: store})
		go s.Serve(l)
		defer s.Stop(t.Context())
		c := NewClient(ClientConfig{
			Self: "a", StoreID: store, Dial: network.Host(netsim.Place{Node: "a"}).Dial,
			Addresses: func(topology.NodeID) []string { return []string{"b:1"} },
		})
		defer c.Close()
		for _, want := range []time.Duration{2 * time.Millisecond, 100 * time.Millisecond, 10 * time.Millisecond} {
			if err := sim.Set(netsim.Rules{Rules: []netsim.Rule{{Latency: netsim.Duration(want / 2)}}}); err != nil {
				t.Fatal(err)
			}
			c.RoundTrip("b")
			time.Sleep(time.Second)
			if got, _ := c.RoundTrip("b"); got != want {
				t.Errorf("the round trip is %v, want %v", got, want)
			}
			time.Sleep(probeEvery)
		}
	})
}

// fixedTrip is the queue of a socket whose kernel has measured this round trip.
type fixedTrip struct {
	SendQueue
	trip time.Duration
}

func (q *fixedTrip) RoundTrip() time.Duration { return q.trip }

func TestRoundTripOmitsLoadButNotTheWayBehindAProxy(t *testing.T) {
	type sample struct{ kernel, ping, want time.Duration }
	for name, samples := range map[string][]sample{
		"busy later":     {{1, 2, 2}, {1, 60, 2}},
		"busy at first":  {{1, 60, 60}, {1, 2, 2}, {1, 60, 2}},
		"behind a proxy": {{1, 40, 40}, {1, 90, 40}},
		"a longer route": {{1, 2, 2}, {30, 90, 31}},
		"no measurement": {{0, 2, 2}, {0, 60, 60}},
	} {
		var sockets socketTable
		for _, s := range samples {
			if got := sockets.withoutLoad("b", &fixedTrip{trip: s.kernel}, s.ping); got != s.want {
				t.Errorf("%s: the round trip is %v, want %v", name, got, s.want)
			}
		}
	}
}
