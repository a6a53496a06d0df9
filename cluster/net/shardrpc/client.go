package shardrpc

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// Config is the configuration of a Client. Conn and Lane are required. Zero values are replaced by the defaults given here.
type Config struct {
	// Conn returns the connection to a node for calls without a payload. It never blocks. While the node is known to be
	// unreachable, Conn or the calls on its result must fail immediately.
	Conn func(topology.NodeID) (grpc.ClientConnInterface, error)
	// Reachable returns false if the latest information about a node is a failure. If it is nil, Conn is used instead. The
	// result is cached for reachableFor.
	Reachable func(topology.NodeID) bool
	// Lane opens a connection for payloads to a node. Use the method of rpc.Client. Appends and reads wait for it, so it
	// must fail immediately while the node is known to be unreachable.
	Lane func(ctx context.Context, node topology.NodeID, service string, owes func() bool) (*rpc.Lane, error)
	// RoundTrip returns the round-trip time to a node without waiting. It may be nil. The result is cached.
	RoundTrip func(topology.NodeID) (time.Duration, bool)
	// Resting reports whether a drive is known to rest. It must be fast, and may be nil.
	Resting func(storage.DriveID) bool

	AppendTimeout time.Duration // for one append, without the time in which its stream carries it or earlier ones; 0 means 5 s
	AppendGrace   time.Duration // after this additional time without a response, the node counts as failed; 0 means 1 s
	ReadTimeout   time.Duration // for a read while neither its link nor its drive makes progress, unless ctx is shorter; 0 means 5 s
	CallTimeout   time.Duration // for any other call, or for each page of List; 0 means 10 s
	StreamIdle    time.Duration // time after which an unused stream is closed; 0 means 1 min

	NodeBytesMax  int64 // bytes in progress per node, separately for appends and reads; 0 means 64 MiB. The limit for calls is four times that of a drive
	DriveBytesMax int64 // part of these bytes per drive; 0 means 16 MiB
	DriveCallsMax int   // calls in progress per drive, separately for appends and reads; 0 means 256
	Cores         int   // of this process, which limit the lanes to a near node; 0 means GOMAXPROCS
}

// reachableFor is how long a result of Config.Reachable is cached, because the data path needs it for every shard.
const reachableFor = 20 * time.Millisecond

// Client provides access to the drives of other nodes. All methods are safe for concurrent use.
type Client struct {
	cfg    Config
	began  time.Time
	stores sync.Map // storeKey -> *store
	mu     struct {
		sync.Mutex
		peers  map[topology.NodeID]*peer
		closed bool
	}
	running sync.WaitGroup  // goroutines of streams and lanes
	ctx     context.Context // ends with Close
	end     context.CancelFunc
}

// NewClient returns a Client. It starts no goroutine.
func NewClient(cfg Config) *Client {
	setDefault(&cfg.AppendTimeout, 5*time.Second)
	setDefault(&cfg.AppendGrace, time.Second)
	setDefault(&cfg.ReadTimeout, 5*time.Second)
	setDefault(&cfg.CallTimeout, 10*time.Second)
	setDefault(&cfg.StreamIdle, time.Minute)
	setDefault(&cfg.NodeBytesMax, 64<<20)
	setDefault(&cfg.DriveBytesMax, 16<<20)
	setDefault(&cfg.DriveCallsMax, 256)
	setDefault(&cfg.Cores, runtime.GOMAXPROCS(0))
	c := &Client{cfg: cfg, began: time.Now()}
	c.ctx, c.end = context.WithCancel(context.Background())
	c.mu.peers = map[topology.NodeID]*peer{}
	return c
}

// peer is another node.
type peer struct {
	client         *Client
	node           topology.NodeID
	appends, reads gate
	appenders      [1 + largeLanes]appender // the first for small payloads, the others for large ones
	readers        [2]readLane              // for small and for large payloads
	runs           runLanes                 // for large reads
	asked          atomic.Int64             // time of the last call of Reachable, in ns since client.began; 0: never
	away           atomic.Bool              // the node was not reachable at that time
	rtt, rttAsked  atomic.Int64             // the result of RoundTrip, and its time like asked

	out, in       link // for appends and reads
	written, read byteCounter
}

func (p *peer) roundTrip() time.Duration {
	now, asked := int64(time.Since(p.client.began))+1, p.rttAsked.Load()
	if ask := p.client.cfg.RoundTrip; ask != nil && (asked == 0 || now-asked > int64(reachableFor)) && p.rttAsked.CompareAndSwap(asked, now) {
		rtt, _ := ask(p.node)
		p.rtt.Store(int64(rtt))
	}
	return time.Duration(p.rtt.Load())
}

// reachable reports whether the node may be reachable.
func (p *peer) reachable() bool {
	cfg := &p.client.cfg
	if cfg.Reachable == nil {
		_, err := cfg.Conn(p.node)
		return err == nil
	}
	now, asked := int64(time.Since(p.client.began))+1, p.asked.Load()
	if (asked == 0 || now-asked > int64(reachableFor)) && p.asked.CompareAndSwap(asked, now) {
		p.away.Store(!cfg.Reachable(p.node))
	}
	return !p.away.Load()
}

func (c *Client) peer(n topology.NodeID) *peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.mu.peers[n]
	if p == nil {
		p = &peer{client: c, node: n}
		p.appends = gate{callsMax: 4 * c.cfg.DriveCallsMax, bytesMax: c.cfg.NodeBytesMax}
		p.reads = gate{callsMax: 4 * c.cfg.DriveCallsMax, bytesMax: c.cfg.NodeBytesMax}
		for i := range p.appenders {
			p.appenders[i].init(p)
		}
		for i := range p.readers {
			p.readers[i].peer, p.readers[i].large = p, i == 1
		}
		p.runs.peer = p
		c.mu.peers[n] = p
	}
	return p
}

// start runs f in a goroutine for which Close waits. It returns false if the client is closed.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return false
	}
	c.running.Go(func() {
		f()
	})
	return true
}

// Close ends all streams and waits for the client's goroutines. Appends in progress fail. Later appends return Closed.
// Close does not close the connections.
func (c *Client) Close() {
	c.mu.Lock()
	c.mu.closed = true
	peers := c.mu.peers
	c.mu.Unlock()
	c.end()
	for _, p := range peers {
		for i := range p.appenders {
			p.appenders[i].close()
		}
		p.runs.drop(true)
	}
	c.running.Wait()
}

type storeKey struct {
	node  topology.NodeID
	drive storage.DriveID
}

// Store returns a drive of a node, or nil while the node is known to be unreachable. It is fast and may be called for
// each operation.
//
// If a node does not respond, the error is Unavailable or Timeout, and it is unknown whether an append or removal took
// effect.
func (c *Client) Store(node topology.NodeID, drive storage.DriveID) storage.ShardStore {
	key := storeKey{node, drive}
	found, ok := c.stores.Load(key)
	if !ok {
		found, _ = c.stores.LoadOrStore(key, newStore(c.peer(node), drive))
	}
	if s := found.(*store); s.peer.reachable() {
		return s
	}
	return nil
}

// store is one drive of another node.
type store struct {
	peer           *peer
	drive          storage.DriveID
	appends, reads route
	behind         bool // for background work
	background     *store
}

func newStore(p *peer, drive storage.DriveID) *store {
	cfg := &p.client.cfg
	s := &store{peer: p, drive: drive, background: new(store),
		appends: route{newFlow(&p.out), &gate{callsMax: cfg.DriveCallsMax, bytesMax: cfg.DriveBytesMax}, &p.appends},
		reads:   route{newFlow(&p.in), &gate{callsMax: cfg.DriveCallsMax, bytesMax: cfg.DriveBytesMax}, &p.reads},
	}
	b := s.background
	*b = *s
	b.behind, b.appends.flow, b.reads.flow = true, newFlow(&p.out), newFlow(&p.in)
	return s
}

// Behind implements storage.ShardStore. The node of the drive gives priority to clients.
func (s *store) Behind() storage.ShardStore { return s.background }

// AppendLink implements storage.Remote.
func (s *store) AppendLink() storage.LinkState { return s.appends.flow.state(s.peer.roundTrip()) }

// ReadLink implements storage.Remote.
func (s *store) ReadLink() storage.LinkState { return s.reads.flow.state(s.peer.roundTrip()) }

var _ storage.Remote = (*store)(nil)

func (s *store) control() (nodepb.ShardsClient, error) {
	conn, err := s.peer.client.cfg.Conn(s.peer.node)
	if err != nil {
		return nil, err
	}
	return nodepb.NewShardsClient(conn), nil
}

// ReadAt implements storage.ShardStore. It does not use p after it has returned, even if ctx ended.
func (s *store) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if off < 0 {
		return errs.Newf(errs.InvalidArgument, "shardrpc.read", id.String(), "offset %d", off)
	}
	s.wakeIfResting(ctx)
	began, timeout := time.Now(), s.peer.client.cfg.ReadTimeout
	ctx, cancel := retry.WithProgress(ctx, timeout, func() time.Duration { return s.reads.flow.timeLeft(began, timeout) })
	defer cancel()
	for {
		n := min(len(p), readBytesMax)
		if err := s.readOnce(ctx, id, off, p[:n]); err != nil {
			return err
		}
		if p, off = p[n:], off+n; len(p) == 0 {
			return nil
		}
	}
}

func (s *store) readRequest(ctx context.Context, id storage.ShardID, off, n int) *nodepb.ShardReadRequest {
	return &nodepb.ShardReadRequest{Drive: s.drive[:], Id: toID(id), Offset: uint64(off), Bytes: uint32(n), Behind: s.behind, Ahead: uint32(storage.ReadAhead(ctx))}
}

func (s *store) readOnce(ctx context.Context, id storage.ShardID, off int, p []byte) (err error) {
	t, err := s.reads.enter(ctx, len(p))
	if err != nil {
		return err
	}
	defer func() { s.reads.leave(t, err) }()
	req := s.readRequest(ctx, id, off, len(p))
	reader := &s.peer.readers[laneFor(len(p))]
	err = reader.get().read(ctx, t, req, p)
	if errors.Is(err, errLaneOver) { // it may have been idle, or the node has restarted
		err = reader.get().read(ctx, t, req, p)
	}
	if errors.Is(err, errLaneOver) {
		return s.peer.lost("shardrpc.read", err)
	}
	return callError(err)
}

// lost returns the error for calls whose lane has failed or could not be opened.
func (p *peer) lost(op string, cause error) error {
	if errs.Is(cause, errs.AccessDenied) || errs.Is(cause, errs.Foreign) {
		return cause
	}
	return &errs.Error{Kind: errs.Unavailable, Op: op, Subject: string(p.node), Detail: "no response from the node", Err: cause}
}

// clientClosed returns the error for calls after Client.Close.
func (p *peer) clientClosed() error { return errs.New(errs.Closed, "shardrpc", string(p.node), "") }

// callError adds a kind to the error of a ctx that has ended.
func callError(err error) error {
	if err == nil || errs.KindOf(err) != errs.Other {
		return err
	}
	switch err {
	case context.Canceled, context.DeadlineExceeded:
		return errs.Wrap(errs.Timeout, "shardrpc", "", err)
	}
	return err
}

// Remove implements storage.ShardStore.
func (s *store) Remove(ctx context.Context, chunks []storage.ChunkRemoval) error {
	s.wakeIfResting(ctx)
	for first := true; first || len(chunks) > 0; first = false {
		n := min(len(chunks), removalsMax)
		req := &nodepb.ShardRemoveRequest{Drive: s.drive[:], Chunks: make([]*nodepb.ShardRemoval, n)}
		for i := range n {
			req.Chunks[i] = &nodepb.ShardRemoval{Pg: uint32(chunks[i].PG), Chunk: chunks[i].Chunk[:]}
		}
		chunks = chunks[n:]
		err := s.call(ctx, func(ctx context.Context, c nodepb.ShardsClient) error {
			_, err := c.Remove(ctx, req)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// SetEpochs implements storage.ShardStore. With very many groups, a failure may leave some raised and others not.
func (s *store) SetEpochs(ctx context.Context, epochs map[storage.PGID]storage.Epoch) error {
	s.wakeIfResting(ctx)
	req := &nodepb.ShardEpochsRequest{Drive: s.drive[:]}
	send := func() error {
		return s.call(ctx, func(ctx context.Context, c nodepb.ShardsClient) error {
			_, err := c.SetEpochs(ctx, req)
			return err
		})
	}
	for pg, e := range epochs {
		if req.Epochs = append(req.Epochs, &nodepb.ShardEpoch{Pg: uint32(pg), Epoch: uint64(e)}); len(req.Epochs) == epochsMax {
			if err := send(); err != nil {
				return err
			}
			req.Epochs = nil
		}
	}
	return send()
}

// Header implements storage.ShardStore.
func (s *store) Header(ctx context.Context, id storage.ShardID) (h storage.ShardHeader, err error) {
	s.wakeIfResting(ctx)
	err = s.call(ctx, func(ctx context.Context, c nodepb.ShardsClient) error {
		m, err := c.Header(ctx, &nodepb.ShardHeaderRequest{Drive: s.drive[:], Id: toID(id), Behind: s.behind})
		if err == nil {
			h, err = fromHeader(m.Header)
		}
		return err
	})
	return h, err
}

// Sizes implements storage.ShardStore.
func (s *store) Sizes(ctx context.Context) (sizes map[storage.PGID]int64, err error) {
	err = s.call(ctx, func(ctx context.Context, c nodepb.ShardsClient) error {
		m, err := c.Sizes(ctx, &nodepb.ShardSizesRequest{Drive: s.drive[:]})
		if err != nil {
			return err
		}
		if len(m.Pgs) != len(m.Bytes) {
			return malformed("what placement groups take")
		}
		sizes = make(map[storage.PGID]int64, len(m.Pgs))
		for i, pg := range m.Pgs {
			sizes[storage.PGID(pg)] = int64(m.Bytes[i])
		}
		return nil
	})
	return sizes, err
}

// call makes a call without a payload. It counts as one of the drive's reads.
func (s *store) call(ctx context.Context, f func(context.Context, nodepb.ShardsClient) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.peer.client.cfg.CallTimeout)
	defer cancel()
	if err := s.reads.drive.enter(ctx, 0); err != nil {
		return err
	}
	defer s.reads.drive.leave(0)
	c, err := s.control()
	if err != nil {
		return err
	}
	return callError(f(ctx, c))
}

// List implements storage.ShardStore. While fn runs, the node waits, but not longer than its own deadlines.
func (s *store) List(ctx context.Context, pg storage.PGID, from storage.ChunkID, fn func(storage.ShardInfo) bool) error {
	s.wakeIfResting(ctx)
	c, err := s.control()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	late := time.AfterFunc(s.peer.client.cfg.CallTimeout, cancel)
	defer late.Stop()
	stream, err := c.List(ctx, &nodepb.ShardListRequest{Drive: s.drive[:], Pg: uint32(pg), From: from[:]})
	for err == nil {
		var page *nodepb.ShardListPage
		if page, err = stream.Recv(); err != nil {
			break
		}
		late.Stop()
		var more bool
		if more, err = eachOfPage(pg, page, fn); err != nil || !more {
			return err
		}
		late.Reset(s.peer.client.cfg.CallTimeout)
	}
	if err == io.EOF {
		return nil
	}
	return callError(err)
}

func eachOfPage(pg storage.PGID, page *nodepb.ShardListPage, fn func(storage.ShardInfo) bool) (more bool, err error) {
	n := len(page.Sizes)
	if len(page.Chunks) != n*len(storage.ChunkID{}) || len(page.Stripes) != n || len(page.Indexes) != n {
		return false, malformed("a page of shards")
	}
	for i := range n {
		at := i * len(storage.ChunkID{})
		id := storage.ShardID{PG: pg, Chunk: storage.ChunkID(page.Chunks[at : at+len(storage.ChunkID{})]), Stripe: uint16(page.Stripes[i]), Index: uint8(page.Indexes[i])}
		if !fn(storage.ShardInfo{ID: id, Bytes: int(page.Sizes[i])}) {
			return false, nil
		}
	}
	return true, nil
}
