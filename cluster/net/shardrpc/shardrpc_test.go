package shardrpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"cairn/cluster/net/rpc"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/storagetest"
)

// pair consists of a server with drives and a client that is connected to it.
type pair struct {
	server *Server
	client *Client
	conn   *grpc.ClientConn
	grpc   *grpc.Server
	drives map[storage.DriveID]storage.ShardStore
	dial   func(context.Context) (net.Conn, error) // for gRPC calls
	lane   func(context.Context) (net.Conn, error) // for payloads
}

// openLanes opens the lanes to a node, so that a test does not measure the time for that.
func openLanes(t testing.TB, c *Client, node topology.NodeID) {
	p := c.peer(node)
	for i := range p.readers {
		testkit.Must(t, p.readers[i].get().awaitOpen(t.Context()))
		p.appenders[i].warm()
		for tries := 0; !p.appenders[i].ready.Load(); tries++ {
			if tries == 5000 {
				t.Fatal("no lane")
			}
			time.Sleep(time.Millisecond)
		}
	}
	p.in.measure(1, 0) // as after the first transfer over a fast link
	p.out.measure(1, 0)
}

// laneTo opens a lane on a connection from dial.
func laneTo(ctx context.Context, dial func(context.Context) (net.Conn, error), service string) (*rpc.Lane, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	l, err := rpc.NewLane(conn, nil, true)
	if err == nil {
		err = errors.Join(l.Write([]byte(service)), l.Flush())
	}
	return l, err
}

// serveLanes makes a server process the lanes that are opened through the listener.
func (p *pair) serveLanes(t testing.TB, lis net.Listener) {
	var lanes sync.WaitGroup
	lanes.Go(func() {
		for {
			conn, err := lis.Accept()
			if err != nil {
				return
			}
			l, err := rpc.NewLane(conn, nil, false)
			if err != nil {
				t.Error(err)
				return
			}
			lanes.Go(func() { p.server.Lanes().Serve(l) })
		}
	})
	t.Cleanup(func() { lis.Close(); lanes.Wait() })
}

func newPair(t testing.TB, sc ServerConfig, cc Config, drives map[storage.DriveID]storage.ShardStore) *pair {
	t.Helper()
	p := &pair{drives: drives}
	sc.Drives = func(id storage.DriveID) storage.ShardStore { return p.drives[id] }
	p.server = NewServer(sc)
	lis := bufconn.Listen(1 << 20)
	p.grpc = grpc.NewServer(rpc.ServerOptions()...)
	Register(p.grpc, p.server)
	served := make(chan struct{})
	go func() { defer close(served); _ = p.grpc.Serve(lis) }()
	p.dial = lis.DialContext
	opts := append(rpc.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return p.dial(ctx) }))
	var err error
	if p.conn, err = grpc.NewClient("passthrough:///x", opts...); err != nil {
		t.Fatal(err)
	}
	if cc.Conn == nil {
		cc.Conn = func(topology.NodeID) (grpc.ClientConnInterface, error) { return p.conn, nil }
	}
	lanes := bufconn.Listen(1 << 20)
	p.lane = lanes.DialContext
	p.serveLanes(t, lanes)
	cc.Lane = func(ctx context.Context, _ topology.NodeID, service string, _ func() bool) (*rpc.Lane, error) {
		return laneTo(ctx, p.lane, service)
	}
	p.client = NewClient(cc)
	t.Cleanup(func() {
		p.client.Close()
		p.conn.Close()
		p.server.Close()
		p.grpc.Stop()
		<-served
	})
	return p
}

func TestConformance(t *testing.T) {
	storagetest.ShardStore(t, func(t *testing.T) storage.ShardStore {
		d := storagetest.NewDrive(1)
		p := newPair(t, ServerConfig{}, Config{}, map[storage.DriveID]storage.ShardStore{d.ID: d})
		openLanes(t, p.client, "n1")
		return p.client.Store("n1", d.ID)
	})
}
