package rpc

import (
	"context"
	"net"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
)

func TestProbeNamesTheFault(t *testing.T) {
	for name, c := range map[string]struct {
		rule netsim.Rule
		want topology.LinkState
	}{
		"thin and far":     {netsim.Rule{Bandwidth: 16 << 10, Latency: netsim.Duration(300 * time.Millisecond)}, topology.LinkWorks},
		"firewall":         {netsim.Rule{From: "node:n1", Firewall: true}, topology.LinkBlocked},
		"reverse firewall": {netsim.Rule{From: "node:n2", Firewall: true}, topology.LinkWorks},
		"refused":          {netsim.Rule{Partition: true}, topology.LinkBlocked},
		"tunnel":           {netsim.Rule{MTU: 1400}, topology.LinkStalled},
		"jumbo frames":     {netsim.Rule{MTU: 8900}, topology.LinkStalled},
		"return path":      {netsim.Rule{From: "node:n2", OneWay: true, MTU: 1400}, topology.LinkUnresponsive},
		"loss":             {netsim.Rule{From: "node:n1", OneWay: true, Loss: 0.35}, topology.LinkLossy},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				client, sim := probedNode(t, func(conn net.Conn) net.Conn { return conn })
				testkit.Must(t, sim.Set(netsim.Rules{Rules: []netsim.Rule{c.rule}}))
				if got := client.Probe(t.Context(), "n2"); got != c.want {
					t.Errorf("the probe finds %q, want %q", got.Advice(), c.want.Advice())
				}
			})
		})
	}
}

// probedNode returns a client whose connections to the node n2 pass through wrap.
func probedNode(t *testing.T, wrap func(net.Conn) net.Conn) (*Client, *netsim.Sim) {
	sim, ca := netsim.New(1), newCA(t, storeID)
	t.Cleanup(sim.Close)
	network := memnet.New(sim)
	listener, err := network.Host(netsim.Place{Node: "n2"}).Listen("n2:9002")
	testkit.Must(t, err)
	server := NewServer(ServerConfig{Self: "n2", StoreID: func() string { return storeID }, Identity: identity(t, ca, "n2", time.Now())})
	server.HandleLanes(nil)
	go server.Serve(listener)
	t.Cleanup(func() { server.Stop(t.Context()) })
	host := network.Host(netsim.Place{Node: "n1"})
	return connect(t, ClientConfig{
		Self: "n1", Identity: identity(t, ca, "n1", time.Now()),
		Addresses: func(topology.NodeID) []string { return []string{"n2:9002"} },
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := host.Dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return wrap(conn), nil
		},
	}), sim
}

// limitedConn is behind a filter that passes only the first bytes, and then drops the rest or resets the connection.
type limitedConn struct {
	net.Conn
	left   int
	resets bool
}

func (c *limitedConn) Write(b []byte) (int, error) {
	if c.left -= len(b); c.left >= 0 {
		return c.Conn.Write(b)
	} else if c.resets {
		return 0, syscall.ECONNRESET
	}
	return len(b), nil
}

func TestProbeFindsConnectionsThatBreakDuringTransfers(t *testing.T) {
	for _, c := range []struct {
		filter limitedConn
		want   topology.LinkState
	}{
		{limitedConn{left: 10_000, resets: true}, topology.LinkInterrupted},
		{limitedConn{left: 200_000, resets: true}, topology.LinkInterrupted},
		{limitedConn{left: 600_000}, topology.LinkInterrupted},
		{limitedConn{left: 1 << 20}, topology.LinkWorks},
	} {
		bubble.Test(t, func(t *testing.T) {
			client, _ := probedNode(t, func(conn net.Conn) net.Conn { return &limitedConn{conn, c.filter.left, c.filter.resets} })
			if got := client.ProbeTransfer(t.Context(), "n2"); got != c.want {
				t.Errorf("%+v: the probe finds %q, want %q", c.filter, got.Advice(), c.want.Advice())
			}
		})
	}
}

func TestResetOfALaneIsAnInterruption(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		client, _ := probedNode(t, func(conn net.Conn) net.Conn { return &limitedConn{conn, 10_000, true} })
		l, err := client.Lane(t.Context(), "n2", probeService, func() bool { return false })
		testkit.Must(t, err)
		defer l.Close()
		if isEchoed(l, transferBytes) || !client.LinkTraffic("n2").Interrupted {
			t.Error("the reset is not reported")
		}
	})
}

func TestLossOnAFullLinkIsNoFault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		client, sim := probedNode(t, func(conn net.Conn) net.Conn { return conn })
		client.Probe(t.Context(), "n2")
		full := netsim.Rule{From: "node:n1", OneWay: true, Loss: 0.35, Latency: netsim.Duration(2 * queueDelay)}
		testkit.Must(t, sim.Set(netsim.Rules{Rules: []netsim.Rule{full}}))
		if got := client.Probe(t.Context(), "n2"); got != topology.LinkWorks || !client.LinkTraffic("n2").Queued {
			t.Errorf("the probe finds %q, want a full link", got.Advice())
		}
	})
}

func TestLostResponsesDoNotMakeALinkLookFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		client, sim := probedNode(t, func(conn net.Conn) net.Conn { return conn })
		client.Probe(t.Context(), "n2") // measures the fastest round trip
		testkit.Must(t, sim.Set(netsim.Rules{Rules: []netsim.Rule{{From: "node:n2", OneWay: true, Loss: 0.45}}}))
		for range 100 {
			client.Probe(t.Context(), "n2")
		}
		if client.LinkTraffic("n2").Queued {
			t.Error("the probes have found a queue, want none on a link that only loses packets")
		}
	})
}

func TestLossInBothDirectionsOfAFullLinkIsNoFault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		client, sim := probedNode(t, func(conn net.Conn) net.Conn { return conn })
		client.Probe(t.Context(), "n2") // measures the fastest round trip
		testkit.Must(t, sim.Set(netsim.Rules{Rules: []netsim.Rule{{Loss: 0.35, Latency: netsim.Duration(queueDelay)}}}))
		found := map[topology.LinkState]int{}
		for range 200 {
			found[client.Probe(t.Context(), "n2")]++
		}
		if found[topology.LinkLossy] > 6 {
			t.Errorf("%d of 200 probes find loss, want at most 6", found[topology.LinkLossy])
		}
	})
}
