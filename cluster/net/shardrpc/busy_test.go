package shardrpc

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/rpc"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/storagetest"
)

// busyListener belongs to a node whose responses wait for a processor while busy is set.
type busyListener struct {
	net.Listener
	busy atomic.Bool
}

func (l *busyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return busyConn{conn, &l.busy}, err
}

type busyConn struct {
	net.Conn
	busy *atomic.Bool
}

func (c busyConn) Write(p []byte) (int, error) {
	if c.busy.Load() {
		time.Sleep(30 * time.Millisecond)
	}
	return c.Conn.Write(p)
}

// serveNearby serves drives as node n2, a millisecond from the returned client.
func serveNearby(t *testing.T, drives map[storage.DriveID]*drive.Drive) (*busyListener, *rpc.Client) {
	sim := netsim.New(1)
	t.Cleanup(func() { sim.Close() })
	testkit.Must(t, sim.Set(netsim.Rules{Rules: []netsim.Rule{{Latency: netsim.Duration(time.Millisecond / 2)}}}))
	network, storeID := memnet.New(sim), func() string { return "store" }
	plain, err := network.Host(netsim.Place{Node: "n2"}).Listen("n2:9002")
	testkit.Must(t, err)
	listener := &busyListener{Listener: plain}
	server := rpc.NewServer(rpc.ServerConfig{Self: "n2", StoreID: storeID})
	shards := NewServer(ServerConfig{Drives: func(id storage.DriveID) storage.ShardStore { return drives[id] }, Draining: server.Draining()})
	Register(server, shards)
	server.HandleLanes(shards.Lanes())
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	client := rpc.NewClient(rpc.ClientConfig{
		Self: "n1", StoreID: storeID, Dial: network.Host(netsim.Place{Node: "n1"}).Dial,
		Addresses: func(topology.NodeID) []string { return []string{"n2:9002"} },
	})
	t.Cleanup(func() {
		listener.busy.Store(false)
		client.Close()
		server.Stop(t.Context())
		serving.Wait()
	})
	return listener, client
}

func openEmptyDrive(t *testing.T, id storage.DriveID, top *topology.Topology) *drive.Drive {
	fs := memfs.New()
	testkit.Must(t, drive.Format(fs, "/d", drive.Identity{StoreID: "store", DriveID: id}))
	d, err := drive.Open(drive.Config{FS: fs, Dir: "/d"})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, d.Close()) })
	epochs := map[storage.PGID]storage.Epoch{}
	for id, pg := range top.PGs {
		epochs[id] = pg.Epoch
	}
	testkit.Must(t, d.SetEpochs(t.Context(), epochs))
	return d
}

// Neither slow pings nor a link that is still being measured may pass for a slow link, on which each stripe is synced.
func TestPutsToBusyNodesSyncEachDriveOnce(t *testing.T) {
	const puts = 2
	bubble.Test(t, func(t *testing.T) {
		drives, nodes := map[storage.DriveID]*drive.Drive{}, map[storage.DriveID]topology.NodeID{}
		listener, rc := serveNearby(t, drives)
		client := NewClient(Config{Conn: rc.ConnOf(rpc.Bulk), Reachable: rc.Reachable, Lane: rc.Lane, RoundTrip: rc.RoundTrip})
		t.Cleanup(client.Close)
		s := &six{Cluster: storagetest.NewCluster(3, 2)}
		s.order = []*sixNode{{drive: s.Drive(1)}}
		s.open(t, client, nodes)
		for _, d := range s.Topology().SortedDrives() {
			if d.ID != s.Drive(1).ID {
				drives[d.ID], nodes[d.ID] = openEmptyDrive(t, d.ID, s.Topology()), "n2"
			}
		}
		for _, busy := range []bool{false, true} {
			listener.busy.Store(busy)
			rc.RoundTrip("n2")
			time.Sleep(3 * time.Second) // the measurement ends, and the next one is due
		}

		var writing sync.WaitGroup
		for range puts {
			writing.Go(func() {
				data := make([]byte, 6<<20)
				if _, err := s.write(t.Context(), data, bytes.NewReader(data)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait() // its first stripes are on their way
		}
		writing.Wait()
		for _, d := range drives {
			stats := d.Stats()
			if syncs := stats.Batches - 1; syncs > puts || stats.Shards != 6*puts { // the first sync was for the epochs
				t.Errorf("a drive has %d shards after %d syncs, want %d after at most %d", stats.Shards, syncs, 6*puts, puts)
			}
		}
	})
}

func TestLinkIsProvenSlowOnlyWithoutQuickShards(t *testing.T) {
	const shardBytes = 340 << 10
	bubble.Test(t, func(t *testing.T) {
		l := &link{}
		f := newFlow(l)
		for _, step := range []struct {
			took         time.Duration
			slow, proven bool
		}{
			{took: time.Millisecond},
			{took: 100 * time.Millisecond, slow: true},
			{took: sprintExpiry, slow: true, proven: true},
			{took: time.Millisecond, slow: true},
		} {
			time.Sleep(step.took)
			l.measure(shardBytes, step.took)
			if s := f.state(0); s.Slow != step.slow || (s.Slow && !s.Unproven) != step.proven {
				t.Errorf("after %+v, the state is %+v", step, s)
			}
		}
	})
}

// queuedDrive leaves the results of asynchronous appends to the test.
type queuedDrive struct {
	storage.ShardStore
	queued chan func(error)
}

func (d queuedDrive) AppendAsync(_ storage.ShardHeader, _ []byte, done func(error)) { d.queued <- done }

func TestSmallAppendSurvivesAFullQueueAndOutlastsAHungDrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		below := storagetest.NewDrive(1)
		testkit.Must(t, below.SetEpochs(t.Context(), map[storage.PGID]storage.Epoch{1: 1}))
		d := queuedDrive{below, make(chan func(error), 1)}
		p := newPair(t, ServerConfig{}, Config{}, map[storage.DriveID]storage.ShardStore{below.ID: d})
		openLanes(t, p.client, "n1")
		store := p.client.Store("n1", below.ID)

		result := async(store, 1, 1000)
		(<-d.queued)(busy())
		testkit.Must(t, <-result)
		h, payload := shard(1, 1000)
		testkit.Must(t, below.ReadAt(t.Context(), h.ID, 0, payload))

		result = async(store, 2, 1000)
		finish := <-d.queued
		if err := <-result; !errs.Is(err, errs.Timeout) {
			t.Errorf("a drive that hangs has caused %v, want a timeout", err)
		}
		if _, held := p.server.all.inside(); held != 1000 {
			t.Errorf("%d bytes count while the drive holds the payload, want 1000", held)
		}
		finish(nil)
		if _, held := p.server.all.inside(); held != 0 {
			t.Errorf("%d bytes count after the drive has returned the payload", held)
		}
	})
}
