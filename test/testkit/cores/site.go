package cores

import (
	"math/rand/v2"
	"net/http"
	"os"
	"testing"
	"time"

	"cairn/cluster"
	"cairn/cluster/netsim"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/netcluster"
)

// NewSite returns a cluster that is not started yet, and its host on the network between sites. front serves NAME:9000
// there, like a load balancer. Both end with the test. NewSite sets o.Env, o.Plaintext, and o.Log if CAIRN_LOG is set.
func NewSite(t testing.TB, name string, network *netsim.Network, front http.Handler, o Options) (*netcluster.Cluster, *netsim.Host) {
	t.Helper()
	host := network.Host(netsim.Place{Node: cluster.NodeID(name), Zone: cluster.Zone(name)})
	o.Plaintext, o.Log = true, os.Getenv("CAIRN_LOG") != ""
	o.Env = func(env *core.Env) { env.DialSite = host.Dial }
	c := New(o)
	listener, err := host.Listen(name + ":9000")
	testkit.Must(t, err)
	server := &http.Server{Handler: front}
	go server.Serve(listener)
	t.Cleanup(func() {
		server.Close()
		host.Kill()
		if err := c.Close(); err != nil {
			t.Errorf("site %s ended with %v, want a clean shutdown", name, err)
		}
	})
	return c, host
}

// AnyRunning returns a random running node. It waits until there is one.
func AnyRunning(c *netcluster.Cluster) *core.Core {
	for ; ; time.Sleep(100 * time.Millisecond) {
		if n := c.Nodes[rand.IntN(len(c.Nodes))].Process(); n != nil {
			return n.(Node).Core
		}
	}
}
