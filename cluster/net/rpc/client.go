package rpc

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"cairn/cluster/net/pki"
	"cairn/storage/base/errs"
	"cairn/storage/codec/widegcm"
	"cairn/storage/topology"
)

// ClientConfig configures a Client. Zero durations and limits mean the defaults.
type ClientConfig struct {
	Self    topology.NodeID
	StoreID func() string          // required
	Format  func() topology.Format // see ServerConfig.Format
	// Identity returns the node's certificate. It is called for every connection. nil: plaintext.
	Identity func() *pki.Identity
	// Addresses returns where a node may be (host:port), best first. It is called for every attempt, so the addresses may
	// change at run time. Without addresses, the node is not known.
	Addresses func(topology.NodeID) []string
	// Dial opens the raw connections; nil: TCP. It must end with ctx. Closing a connection that it returned must end a
	// blocked Read and Write.
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	Software string // for display only
	Logger   *slog.Logger
	Now      func() time.Time // used to check certificates; default time.Now
	WideGCM  *widegcm.Guard   // encrypts lanes; nil: the standard library does

	ConnectTimeout time.Duration // of one attempt, including all addresses; default 2 s
	ConnectWait    time.Duration // how long calls wait for an attempt before they fail; they wait for the first one until it ends; default 1 s
	BackoffMax     time.Duration // between attempts; default 1 s
	Silence        time.Duration // after which a peer that owes a response is pinged; default 1 s
	PingTimeout    time.Duration // after which a pinged peer that sent nothing at all counts as failed; default 1.5 s
	CallTimeout    time.Duration // of unary calls whose ctx has no deadline; default 30 s
	CallsMax       int           // in flight on one connection, including streams; default 2048, which is less than servers allow; further calls return Busy

	// OnGreetingError gets the error of each failed greeting. With TLS, a refusal is from a node of this store. It must
	// not block, and may be nil.
	OnGreetingError func(error)
	Gate            Gate
}

func (c *ClientConfig) setDefaults() {
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 2*time.Second)
	c.ConnectWait = cmp.Or(c.ConnectWait, time.Second)
	c.BackoffMax = cmp.Or(c.BackoffMax, time.Second)
	c.Silence = cmp.Or(c.Silence, time.Second)
	c.PingTimeout = cmp.Or(c.PingTimeout, 1500*time.Millisecond)
	c.CallTimeout = cmp.Or(c.CallTimeout, 30*time.Second)
	c.CallsMax = cmp.Or(c.CallsMax, 2048)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Dial == nil {
		d := &net.Dialer{KeepAliveConfig: KeepAlive()}
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
}

// Client manages the connections of this node to all others: one for each peer and class. A connection is opened when
// it is first needed and then maintained, with a second between attempts. A silent peer (it rejects nothing and answers
// nothing) is detected with pings while it owes a response. From then on, calls to it fail immediately until it
// returns. A Client is safe for concurrent use.
type Client struct {
	arrivals
	namesakes
	cfg   ClientConfig
	ctx   context.Context // ends with Close
	began time.Time
	end   context.CancelFunc
	wg    sync.WaitGroup

	buffers sync.Pool // for lanes
	sockets socketTable

	mu struct {
		sync.Mutex
		closed bool
		conns  map[connKey]*conn
		lanes  map[*Lane]struct{}
	}
}

type connKey struct {
	node  topology.NodeID
	class Class
}

// NewClient returns a client without connections.
func NewClient(cfg ClientConfig) *Client {
	cfg.setDefaults()
	c := &Client{cfg: cfg, began: time.Now()}
	c.ctx, c.end = context.WithCancel(context.Background())
	c.mu.conns = map[connKey]*conn{}
	return c
}

// Conn returns the connection to a node. It never blocks, and its success does not mean that the node is reachable.
// Calls on the connection fail immediately with Unavailable while the node is known to be unreachable, and with Busy
// over the limit. Callers may call Conn again for each call, or keep the connection. After Close, or once the node has
// been unknown for a while, its calls fail with Closed.
func (c *Client) Conn(node topology.NodeID, class Class) (grpc.ClientConnInterface, error) {
	co, err := c.conn(node, class)
	if err != nil {
		return nil, err
	}
	return co, nil
}

func (c *Client) conn(node topology.NodeID, class Class) (*conn, error) {
	k := connKey{node, class}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, errs.New(errs.Closed, "rpc.conn", string(node), "")
	}
	if co := c.mu.conns[k]; co != nil {
		return co, nil
	}
	if class >= classes && class != Log {
		return nil, errs.Newf(errs.InvalidArgument, "rpc.conn", string(node), "no %v", class)
	}
	if len(c.cfg.Addresses(node)) == 0 {
		return nil, notKnown(node)
	}
	co, err := newConn(c, node, class)
	if err != nil {
		return nil, errs.Wrap(errs.Unavailable, "rpc.conn", string(node), err)
	}
	c.mu.conns[k] = co
	c.wg.Go(func() {
		co.keepUp(c.ctx)
	})
	return co, nil
}

// clock returns a monotonic time in ns. It is never 0.
func (c *Client) clock() int64 { return int64(time.Since(c.began)) + 1 }

// ConnOf returns Conn for one class, in the form that the packages above need.
func (c *Client) ConnOf(class Class) func(topology.NodeID) (grpc.ClientConnInterface, error) {
	return func(n topology.NodeID) (grpc.ClientConnInterface, error) { return c.Conn(n, class) }
}

func notKnown(node topology.NodeID) error {
	return &errs.Error{Kind: errs.Unavailable, Op: "rpc.conn", Subject: string(node), Err: &transportError{text: "no address is known of this node"}}
}

// all returns the connections to one node.
func (c *Client) all(node topology.NodeID) []*conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	var cs []*conn
	for class := range Log + 1 {
		if co := c.mu.conns[connKey{node, class}]; co != nil {
			cs = append(cs, co)
		}
	}
	return cs
}

// Reachable returns false if the latest information about a node is a failure, and no attempt has succeeded since. A
// node that was never tried counts as reachable.
func (c *Client) Reachable(node topology.NodeID) bool {
	failed := false
	for _, co := range c.all(node) {
		if co.cc.GetState() == connectivity.Ready {
			return true
		}
		failed = failed || co.failed.Load()
	}
	return !failed
}

// LastError returns why a node is unreachable, or nil.
func (c *Client) LastError(node topology.NodeID) error {
	if c.Reachable(node) {
		return nil
	}
	for _, co := range c.all(node) {
		if co.failed.Load() {
			if p := co.lastErr.Load(); p != nil {
				return *p
			}
		}
	}
	return nil
}

// Refresh replaces the connections that began with another certificate authority than that of this node's current
// certificate. It considers the certificate that this node used for the connection and, if all is set, also the other
// node's. It replaces one connection after another and gives each a moment to come back, so that others can serve in
// the meantime.
func (c *Client) Refresh(ctx context.Context, all bool) error {
	id := c.cfg.Identity()
	c.mu.Lock()
	conns := slices.Collect(maps.Values(c.mu.conns))
	c.mu.Unlock()
	for _, co := range conns {
		w, p := co.wire.Load(), co.peer.Load()
		if w == nil || w.closed.Load() || p == nil || w.authority == id.Authority() && (!all || p.shown.Authority == id.Authority()) {
			continue
		}
		_ = w.Close()
		back, cancel := context.WithTimeout(ctx, refreshWait)
		for co.cc.GetState() != connectivity.Ready || co.wire.Load() == w {
			if !co.cc.WaitForStateChange(back, co.cc.GetState()) {
				break
			}
		}
		cancel()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	for _, l := range c.lanesOf(func(l *Lane) bool {
		return l.watch.wire.authority != id.Authority() || all && l.Peer.shown.Authority != id.Authority()
	}) {
		l.Close() // its user opens another one
	}
	return nil
}

// refreshWait is how long Refresh waits for a connection to come back.
const refreshWait = time.Second

// Forget closes the connections to a node. Conn opens new ones.
func (c *Client) Forget(node topology.NodeID) {
	for _, co := range c.all(node) {
		c.drop(co)
	}
	for _, l := range c.lanesOf(func(l *Lane) bool { return l.Peer.Node == node }) {
		l.Close()
	}
}

func (c *Client) drop(co *conn) {
	c.mu.Lock()
	if c.mu.conns[co.key] == co {
		delete(c.mu.conns, co.key)
	}
	c.mu.Unlock()
	co.close()
}

// Close closes all connections. Calls in flight fail. Close waits for the client's goroutines.
func (c *Client) Close() {
	c.mu.Lock()
	c.mu.closed = true
	conns := c.mu.conns
	c.mu.conns = map[connKey]*conn{}
	c.mu.Unlock()
	c.end()
	for _, co := range conns {
		co.close()
	}
	for _, l := range c.lanesOf(func(*Lane) bool { return true }) {
		l.Close()
	}
	c.wg.Wait()
}
