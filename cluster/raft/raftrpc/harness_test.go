package raftrpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/wait"
)

// store is a state machine of registers: a command is "key value".
type store struct{ g topology.GroupID }

func rowOf(g topology.GroupID, key string) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{0x20}, uint64(g)), key...)
}

func (m store) Apply(b *pebble.Batch, entries []topology.Entry) ([][]byte, error) {
	out := make([][]byte, len(entries))
	for _, e := range entries {
		k, v, _ := bytes.Cut(e.Data, []byte(" "))
		if err := b.Set(rowOf(m.g, string(k)), v, nil); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (m store) Spans(pebble.Reader) ([]topology.KeySpan, error) {
	return []topology.KeySpan{{Start: rowOf(m.g, ""), End: rowOf(m.g+1, "")}}, nil
}

func (store) Reset() {}

// Growth reports that every command grows the state unless it begins with "-".
func (store) Growth(_ pebble.Reader, command []byte) topology.Growth {
	if bytes.HasPrefix(command, []byte("-")) {
		return topology.GrowthNone
	}
	return topology.GrowthLarge
}

// node is a process with one drive.
type node struct {
	id    topology.NodeID
	drive storage.DriveID
	full  atomic.Bool // the drive is full
	stuck sync.Map    // topology.GroupID -> chan struct{}: appends of the group get no response until it is closed
	host  *multiraft.Host
	t     *Transport
	net   *memnet.Host
	srv   *rpc.Server
	peers *rpc.Client
	fs    *memfs.Mem
	beats atomic.Int64 // received heartbeat messages

	snapshots                atomic.Int64 // that have begun to arrive
	paused                   atomic.Bool  // their data waits
	sent, received           atomic.Int64 // bytes, on the connections that it has dialed
	bytesPerSecond, writeMax atomic.Int64 // limits of each of these; 0: none
}

// stuck is the receiving end of a node, in which the appends of some groups are blocked as on a drive that does not
// respond.
type stuck struct {
	multiraft.Transport
	n *node
}

func (s stuck) AppendEntries(ctx context.Context, e multiraft.Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	if ch, ok := s.n.stuck.Load(e.Group); ok && !multiraft.IsHeartbeat(req) {
		<-ch.(chan struct{})
		return nil, errs.New(errs.Unavailable, "test", "", "it was stuck")
	}
	return s.Transport.AppendEntries(ctx, e, req)
}

func (n *node) space() (free, reserve int64, err error) {
	if n.full.Load() {
		return 0, 1000, nil
	}
	return 1 << 40, 1000, nil
}

// world contains some nodes and the network between them.
type world struct {
	t     testing.TB
	sim   *netsim.Sim
	net   *memnet.Network
	nodes []*node
	cfg   func(i int, m *multiraft.Config, r *Config)
	mu    sync.Mutex
	where map[topology.ReplicaID]topology.NodeID
	tcp   bool     // use the loopback interface instead
	at    sync.Map // address -> actual address
}

func nodeID(i int) topology.NodeID { return topology.NodeID(fmt.Sprint("n", i)) }

func newWorld(t testing.TB, n int, cfg func(i int, m *multiraft.Config, r *Config)) *world {
	return newWorldOver(t, n, false, cfg)
}

func newWorldOver(t testing.TB, n int, tcp bool, cfg func(i int, m *multiraft.Config, r *Config)) *world {
	w := &world{t: t, sim: netsim.New(1), cfg: cfg, where: map[topology.ReplicaID]topology.NodeID{}, tcp: tcp}
	w.net = memnet.New(w.sim)
	for i := range n {
		w.nodes = append(w.nodes, &node{id: nodeID(i), drive: storage.DriveID{byte(i + 1)}, fs: memfs.New()})
		w.start(i)
	}
	return w
}

func addr(n topology.NodeID) string { return string(n) + ":9002" }

func (w *world) start(i int) {
	w.t.Helper()
	n := w.nodes[i]
	n.net = w.net.Host(netsim.Place{Node: n.id})
	n.peers = w.client(n)
	rc := Config{
		Self: n.id,
		Conn: n.peers.Conn,
		Resolve: func(_ topology.GroupID, r topology.ReplicaID) (topology.NodeID, bool) {
			w.mu.Lock()
			defer w.mu.Unlock()
			id, ok := w.where[r]
			return id, ok
		},
		Caller: rpc.Caller,
		Clock:  func(peer topology.NodeID, d time.Duration) { n.host.NoteClock(peer, d) },

		Space:     func(r topology.ReplicaID) multiraft.Space { return n.host.SpaceOf(r) },
		NoteSpace: func(r topology.ReplicaID, s multiraft.Space) { n.host.NoteSpace(r, s) },
	}
	mc := multiraft.Config{Node: n.id, NewStateMachine: func(g topology.GroupID) multiraft.StateMachine { return store{g} },
		ProposalsMax: 64, TrailingLogs: 64, SnapshotEntries: 100}
	if w.cfg != nil {
		w.cfg(i, &mc, &rc)
	}
	rc.Now = mc.Now
	var err error
	if n.t, err = New(rc); err != nil {
		w.t.Fatal(err)
	}
	mc.Remote = n.t
	srv, peers := newServer(n.id), n.peers
	mc.Heard = func(g topology.GroupID, from topology.ReplicaID, within time.Duration) bool {
		id, _ := rc.Resolve(g, from)
		return srv.Heard(id, within) || peers.Heard(id, within)
	}
	if n.host, err = multiraft.New(mc); err != nil {
		w.t.Fatal(err)
	}
	if err := errors.Join(n.fs.MkdirAll("d", 0o755), syncDir(n.fs, "/"), n.host.AddDrive(multiraft.Drive{ID: n.drive, FS: n.fs, Dir: "d", Space: n.space})); err != nil {
		w.t.Fatal(err)
	}
	n.srv = srv
	n.t.Register(counted{n.srv, n}, stuck{n.host.Transport(), n})
	var l net.Listener
	if w.tcp {
		if l, err = net.Listen("tcp", "127.0.0.1:0"); err == nil {
			w.at.Store(addr(n.id), l.Addr().String())
		}
	} else {
		l, err = n.net.Listen(addr(n.id))
	}
	if err != nil {
		w.t.Fatal(err)
	}
	go n.srv.Serve(l)
}

func syncDir(fs *memfs.Mem, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// counted registers services in a way that counts heartbeat messages.
type counted struct {
	grpc.ServiceRegistrar
	n *node
}

func (c counted) RegisterService(d *grpc.ServiceDesc, impl any) {
	with := *d
	with.Streams = nil
	for _, s := range d.Streams {
		h := s.Handler
		s.Handler = func(srv any, ss grpc.ServerStream) error { return h(srv, counting{ss, c.n}) }
		with.Streams = append(with.Streams, s)
	}
	c.ServiceRegistrar.RegisterService(&with, impl)
}

// counting counts heartbeat messages.
type counting struct {
	grpc.ServerStream
	n *node
}

func (c counting) RecvMsg(m any) error {
	err := c.ServerStream.RecvMsg(m)
	if _, ok := m.(*nodepb.RaftBeats); ok && err == nil {
		c.n.beats.Add(1)
	}
	if install, ok := m.(*nodepb.RaftInstall); ok && install.Header != nil {
		c.n.snapshots.Add(1)
	} else if ok {
		wait.Poll(time.Minute, 10*time.Millisecond, func() bool { return !c.n.paused.Load() })
	}
	return err
}

const storeID = "a-store"

func newServer(id topology.NodeID) *rpc.Server {
	return rpc.NewServer(rpc.ServerConfig{Self: id, StoreID: func() string { return storeID }})
}

func (w *world) client(n *node) *rpc.Client {
	return rpc.NewClient(rpc.ClientConfig{
		Self: n.id, StoreID: func() string { return storeID },
		Addresses: func(to topology.NodeID) []string { return []string{addr(to)} },
		Dial: func(ctx context.Context, a string) (net.Conn, error) {
			if w.tcp {
				real, _ := w.at.Load(a)
				return (&net.Dialer{}).DialContext(ctx, "tcp", real.(string))
			}
			conn, err := n.net.Dial(ctx, a)
			if err != nil {
				return nil, err
			}
			return &shaped{Conn: conn, n: n}, nil
		},
	})
}

// halt stops a node's network, and then the rest when nothing more is received or sent.
func (n *node) halt(t testing.TB) {
	t.Helper()
	n.net.Kill()
	if err := n.host.Close(); err != nil {
		t.Error(err)
	}
	n.t.Close()
	n.stop()
}

func (n *node) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n.srv.Stop(ctx)
	n.peers.Close()
}

func (w *world) close() {
	for _, n := range w.nodes {
		n.bytesPerSecond.Store(0)
		n.halt(w.t)
	}
	w.sim.Close()
	if !w.tcp {
		time.Sleep(time.Second) // for shaped writes
	}
}

func (w *world) replicaOn(g topology.GroupID, i int) topology.Replica {
	r := topology.Replica{ID: topology.MakeReplicaID(g, uint64(i+1)), Drive: w.nodes[i].drive, Voter: true}
	w.mu.Lock()
	w.where[r.ID] = nodeID(i)
	w.mu.Unlock()
	return r
}

// birth creates a group with voters on some nodes and waits for its leader.
func (w *world) birth(g topology.GroupID, voters ...int) {
	w.t.Helper()
	rec := topology.Group{ID: g}
	for _, i := range voters {
		rec.Replicas = append(rec.Replicas, w.replicaOn(g, i))
	}
	for _, i := range voters {
		if err := w.nodes[i].host.Birth(rec, func(*pebble.Batch) error { return nil }); err != nil {
			w.t.Fatal(err)
		}
	}
	w.nodes[voters[0]].host.Campaign(g)
	w.leader(g)
}

// leader returns the node that leads the group and can serve reads.
func (w *world) leader(g topology.GroupID, but ...int) int {
	w.t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
	next:
		for i, n := range w.nodes {
			for _, b := range but {
				if b == i {
					continue next
				}
			}
			for _, s := range n.host.Status() {
				if s.Group == g && s.Local {
					return i
				}
			}
		}
	}
	w.t.Fatalf("group %d has no leader", g)
	return 0
}

func (w *world) put(g topology.GroupID, key, value string, but ...int) {
	w.t.Helper()
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		_, err := w.nodes[w.leader(g, but...)].host.Propose(ctx, g, []byte(key+" "+value))
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			w.t.Fatal(err)
		}
	}
}

// local returns the value in a node's own replica, or "" if there is none.
func (w *world) local(i int, g topology.GroupID, key string) (v string) {
	_ = w.nodes[i].host.ReadLocal(g, func(r pebble.Reader) error {
		b, c, err := r.Get(rowOf(g, key))
		if err == nil {
			v = string(b)
			err = c.Close()
		}
		return err
	})
	return v
}

// await waits until a node's replica has a value, and returns how long this took.
func (w *world) await(i int, g topology.GroupID, key, value string) time.Duration {
	w.t.Helper()
	began, took := time.Now(), time.Duration(0)
	if !wait.Poll(20*time.Second, time.Millisecond, func() bool { took = time.Since(began); return w.local(i, g, key) == value }) {
		w.t.Fatalf("node %d does not get %s=%s", i, key, value)
	}
	return took
}

// hole stops all traffic to and from a node.
func (w *world) hole(i int) {
	w.rules(netsim.Rule{From: "node:" + string(nodeID(i)), BlackHole: true})
}

func (w *world) rules(r ...netsim.Rule) {
	if err := w.sim.Set(netsim.Rules{Rules: r}); err != nil {
		w.t.Fatal(err)
	}
}
