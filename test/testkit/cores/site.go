package cores

import (
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/netcluster"
)

// NewSite returns a cluster that is not started yet, and its host on the network between sites. front serves NAME:9000
// there, like a load balancer. Both end with the test. NewSite sets o.Env, o.Plaintext, and o.Log if CAIRN_LOG is set.
func NewSite(t testing.TB, name string, network *memnet.Network, front http.Handler, o Options) (*netcluster.Cluster, *memnet.Host) {
	t.Helper()
	host := network.Host(netsim.Place{Node: topology.NodeID(name), Zone: topology.Zone(name)})
	o.Plaintext, o.Log = true, os.Getenv("CAIRN_LOG") != ""
	o.Env = func(env *core.Env) { env.DialSite = host.Dial }
	c := New(o)
	listener, err := host.Listen(name + ":9000")
	testkit.Must(t, err)
	// Counting in the handler would miss a request that has been read, but whose handler starts after Close.
	var connections atomic.Int64
	server := &http.Server{Handler: front, ConnState: func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			connections.Add(1)
		case http.StateClosed, http.StateHijacked:
			connections.Add(-1)
		}
	}}
	go server.Serve(listener)
	t.Cleanup(func() {
		server.Close()
		host.Kill()
		// Close does not wait for handlers. One that met the closed store would still retry when simulated time ends.
		for end := time.Now().Add(time.Minute); connections.Load() > 0 && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
		if err := c.Close(); err != nil {
			t.Errorf("site %s ended with %v, want a clean shutdown", name, err)
		}
	})
	return c, host
}

// AnyRunning returns a random running node. It waits until there is one, or returns nil when the test has ended:
// sites close one after another, so a request can still arrive when no node will start again.
func AnyRunning(t testing.TB, c *netcluster.Cluster) *core.Core {
	for ; ; time.Sleep(100 * time.Millisecond) {
		if n := c.Nodes[rand.IntN(len(c.Nodes))].Process(); n != nil {
			return n.(Node).Core
		}
		if t.Context().Err() != nil {
			return nil
		}
	}
}
