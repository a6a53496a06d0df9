package shardrpc

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/rpc"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/storagetest"
	"cairn/test/testkit/tier"
)

// machines contains nodes 1 to 6 in three zones. Their machines can disappear, with all data in transit to them, and
// return at another address.
type machines struct {
	*six
	t       *testing.T
	sim     *netsim.Sim
	net     *memnet.Network
	client  *rpc.Client
	serving sync.WaitGroup

	mu      sync.Mutex
	servers map[topology.NodeID]*rpc.Server
	at      map[topology.NodeID]string       // address of each node
	listens map[topology.NodeID]net.Listener // listener at that address
	place   map[topology.NodeID]netsim.Place // name in the rules of the network; it changes with each return
	holes   []netsim.Rule
}

func newMachines(t *testing.T) *machines {
	m := &machines{six: &six{Cluster: storagetest.NewCluster(3, 2)}, t: t, sim: netsim.New(1), servers: map[topology.NodeID]*rpc.Server{},
		at: map[topology.NodeID]string{}, listens: map[topology.NodeID]net.Listener{}, place: map[topology.NodeID]netsim.Place{}}
	m.net = memnet.New(m.sim)
	t.Cleanup(m.sim.Close)
	storeID := func() string { return "store" }
	ids := map[storage.DriveID]topology.NodeID{}
	for i := range byte(6) {
		d, id := m.Drive(i+1), topology.NodeID(rune('1'+i))
		ids[d.ID] = id
		m.order = append(m.order, &sixNode{drive: d})
		s := rpc.NewServer(rpc.ServerConfig{Self: id, StoreID: storeID})
		drives := NewServer(ServerConfig{Drives: func(storage.DriveID) storage.ShardStore { return d }, Draining: s.Draining()})
		Register(s, drives)
		s.HandleLanes(drives.Lanes())
		m.servers[id] = s
		m.appear(id, "first-"+string(id), "host"+string(id)+":9002")
	}
	m.client = rpc.NewClient(rpc.ClientConfig{Self: "1", StoreID: storeID, Dial: m.net.Host(netsim.Place{Node: "client", Zone: "a"}).Dial,
		Addresses: func(n topology.NodeID) []string {
			m.mu.Lock()
			defer m.mu.Unlock()
			return []string{m.at[n]}
		}})
	cfg := Config{Conn: m.client.ConnOf(rpc.Bulk), Reachable: m.client.Reachable, RoundTrip: m.client.RoundTrip, Lane: m.client.Lane}
	shards := NewClient(cfg)
	t.Cleanup(func() {
		shards.Close()
		m.client.Close()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for _, s := range m.servers {
			s.Stop(ctx)
		}
		m.serving.Wait()
	})
	m.open(t, shards, ids)
	return m
}

// appear makes a node serve at an address, in a place of the network.
func (m *machines) appear(id topology.NodeID, place, addr string) {
	p := netsim.Place{Node: topology.NodeID(place), Zone: "b"}
	lis, err := m.net.Host(p).Listen(addr)
	if err != nil {
		m.t.Error(err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at[id], m.listens[id], m.place[id] = addr, lis, p
	s := m.servers[id]
	m.serving.Go(func() { _ = s.Serve(lis) }) // ends with the listener
}

// noticed is the time after which the system group has recorded that a node is down.
const noticed = 2 * time.Second

// vanish permanently disconnects machines from the network: all data to and from them is dropped without any notice.
func (m *machines) vanish(ids ...topology.NodeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		m.holes = append(m.holes, netsim.Rule{From: "node:" + string(m.place[id].Node), BlackHole: true})
		time.AfterFunc(noticed, func() { m.SetState(id[0]-'0', topology.DriveDown) })
	}
	if err := m.sim.Set(netsim.Rules{Rules: m.holes}); err != nil {
		m.t.Error(err)
	}
}

// swap makes two disconnected nodes return, each with the other's address.
func (m *machines) swap(a, b topology.NodeID) {
	m.mu.Lock()
	atA, atB := m.at[a], m.at[b]
	m.listens[a].Close()
	m.listens[b].Close()
	m.mu.Unlock()
	m.appear(a, "second-"+string(a), atB)
	m.appear(b, "second-"+string(b), atA)
	m.SetState(a[0]-'0', topology.DriveActive)
	m.SetState(b[0]-'0', topology.DriveActive)
}

// beat regularly pings all nodes, like heartbeats, which use separate connections.
func (m *machines) beat(ctx context.Context) {
	var wg sync.WaitGroup
	for id := range m.servers {
		wg.Go(func() {
			for ctx.Err() == nil {
				if conn, err := m.client.Conn(id, rpc.Meta); err == nil {
					_ = conn.Invoke(ctx, nodepb.Peer_Ping_FullMethodName, &nodepb.PingRequest{}, &nodepb.PingResponse{})
				}
				time.Sleep(300 * time.Millisecond)
			}
		})
	}
	wg.Wait()
}

// use writes and reads for a while and repeats failed operations, like clients. It returns the longest duration of an
// operation.
func (m *machines) use(bodies [][]byte, span time.Duration) (most time.Duration) {
	owner := storage.Owner{Bucket: 1, Key: "k", Write: storage.WriteID{1}}
	for until := time.Now().Add(span); time.Now().Before(until); time.Sleep(250 * time.Millisecond) {
		for _, body := range bodies {
			var refs []*metapb.ChunkRef
			for _, do := range []func() error{
				func() (err error) { refs, err = m.write(m.t.Context(), body, bytes.NewReader(body)); return err },
				func() error {
					var got bytes.Buffer
					err := m.plane.Read(m.t.Context(), &got, owner, refs, 0, int64(len(body)))
					if err == nil && !bytes.Equal(got.Bytes(), body) {
						m.t.Error("other bytes")
					}
					return err
				},
			} {
				began := time.Now()
				for do() != nil && time.Since(began) < time.Minute {
					time.Sleep(50 * time.Millisecond)
				}
				most = max(most, time.Since(began))
			}
		}
	}
	return most
}

// TestMachinesVanishAndReturnElsewhere checks nodes whose machines disappear without notice, even in the middle of
// payloads, and return with each other's addresses. Clients must be delayed by at most five seconds, even if other
// machines disappear next. Old connections must not count as connections to the nodes.
func TestMachinesVanishAndReturnElsewhere(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		m := newMachines(t)
		ctx, cancel := context.WithCancel(t.Context())
		var beats sync.WaitGroup
		beats.Go(func() { m.beat(ctx) })
		defer beats.Wait()
		defer cancel()
		large, small := make([]byte, 1<<20+77), make([]byte, 10_000)
		_, _ = rand.NewChaCha8([32]byte{1}).Read(large)
		bodies := [][]byte{large, small}
		check := func(what string) {
			t.Helper()
			if most := m.use(bodies, 10*time.Second); most > 5*time.Second {
				t.Errorf("%s: a client waited %v", what, most)
			} else {
				t.Logf("%s: a client waited %v at most", what, most)
			}
		}
		check("all are there")
		m.vanish("2", "5") // an entire zone, while no operation is waiting for it
		time.Sleep(8 * time.Second)
		m.swap("2", "5")
		time.Sleep(5 * time.Second)
		m.vanish("3", "6")
		check("3 and 6 vanished after 2 and 5 returned")
		m.swap("3", "6")
		time.Sleep(5 * time.Second)
		refs, err := m.write(t.Context(), large, &at{bytes.NewReader(large), 512 << 10, func() { m.vanish("3") }})
		if err != nil {
			t.Errorf("3 vanished in the middle: %v", err)
		}
		m.mustHold(t, refs, large)
		check("3 vanished in the middle")
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := m.plane.BytesInUse(); n != 0 {
			t.Errorf("%d bytes are never given back", n)
		}
	})
}
