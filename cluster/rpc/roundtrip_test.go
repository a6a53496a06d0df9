package rpc

import (
	"testing"
	"time"

	"cairn/cluster"
	"cairn/cluster/netsim"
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
			Addresses: func(cluster.NodeID) []string { return []string{"b:1"} },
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
