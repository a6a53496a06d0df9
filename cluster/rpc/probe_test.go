package rpc

import (
	"testing"
	"time"

	"cairn/cluster"
	"cairn/cluster/netsim"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func TestProbeNamesTheFault(t *testing.T) {
	for name, c := range map[string]struct {
		rule netsim.Rule
		want cluster.LinkState
	}{
		"thin and far":     {netsim.Rule{Bandwidth: 16 << 10, Latency: netsim.Duration(300 * time.Millisecond)}, cluster.LinkWorks},
		"firewall":         {netsim.Rule{From: "node:n1", Firewall: true}, cluster.LinkBlocked},
		"reverse firewall": {netsim.Rule{From: "node:n2", Firewall: true}, cluster.LinkWorks},
		"refused":          {netsim.Rule{Partition: true}, cluster.LinkBlocked},
		"tunnel":           {netsim.Rule{MTU: 1400}, cluster.LinkStalled},
		"jumbo frames":     {netsim.Rule{MTU: 8900}, cluster.LinkStalled},
		"return path":      {netsim.Rule{From: "node:n2", OneWay: true, MTU: 1400}, cluster.LinkUnresponsive},
		"loss":             {netsim.Rule{From: "node:n1", OneWay: true, Loss: 0.35}, cluster.LinkLossy},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				sim, ca := netsim.New(1), newCA(t, storeID)
				t.Cleanup(sim.Close)
				network := netsim.NewNetwork(sim)
				listener, err := network.Host(netsim.Place{Node: "n2"}).Listen("n2:9002")
				testkit.Must(t, err)
				server := NewServer(ServerConfig{Self: "n2", StoreID: func() string { return storeID }, Identity: identity(t, ca, "n2", time.Now())})
				server.HandleLanes(nil)
				go server.Serve(listener)
				t.Cleanup(func() { server.Stop(t.Context()) })
				client := connect(t, ClientConfig{
					Self: "n1", Identity: identity(t, ca, "n1", time.Now()), Dial: network.Host(netsim.Place{Node: "n1"}).Dial,
					Addresses: func(cluster.NodeID) []string { return []string{"n2:9002"} },
				})
				testkit.Must(t, sim.Set(netsim.Rules{Rules: []netsim.Rule{c.rule}}))
				if got := client.Probe(t.Context(), "n2"); got != c.want {
					t.Errorf("the probe finds %q, want %q", got.Advice(), c.want.Advice())
				}
			})
		})
	}
}
