package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/topology"
)

const pingEveryMax = 8 // in multiples of Silence, for a stream that is open but idle

// conn is the connection of one class to one peer. grpc creates its transports with dial, one after another.
type conn struct {
	c   *Client
	key connKey
	cc  *grpc.ClientConn

	waiting atomic.Int64 // goroutines that wait for the peer
	calls   atomic.Int64
	armed   atomic.Bool // check is scheduled
	pinging atomic.Bool
	failed  atomic.Bool // the last attempt failed, and none has succeeded since
	rtt     atomic.Int64
	peer    atomic.Pointer[Peer]
	wire    atomic.Pointer[wire] // of the last transport
	lastErr atomic.Pointer[error]
	dialing atomic.Int64 // start of the current attempt, or 0

	failedDials atomic.Int64 // since the last success
	probeDue    atomic.Int64 // when rtt is outdated, by Client.clock
	bytes       atomic.Int64 // see Client.Traffic
}

var _ grpc.ClientConnInterface = (*conn)(nil)

func newConn(c *Client, node topology.NodeID, class Class) (*conn, error) {
	co := &conn{c: c, key: connKey{node, class}}
	opts := append(DialOptions(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return co.dial(ctx) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // dial does it
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: c.cfg.BackoffMax / 10, Multiplier: 2, Jitter: 0.2, MaxDelay: c.cfg.BackoffMax},
			MinConnectTimeout: c.cfg.ConnectTimeout,
		}),
		grpc.WithIdleTimeout(0),
		grpc.WithAuthority("cairn"),
		grpc.WithStaticStreamWindowSize(streamWindowBytes),
		grpc.WithStaticConnWindowSize(connWindowBytes),
	)
	var err error
	co.cc, err = grpc.NewClient("passthrough:///"+string(node), opts...)
	return co, err
}

// keepUp makes grpc reconnect whenever it would become idle, until the connection is closed.
func (co *conn) keepUp(ctx context.Context) {
	for {
		switch s := co.cc.GetState(); s {
		case connectivity.Idle:
			co.cc.Connect()
			fallthrough
		default:
			if !co.cc.WaitForStateChange(ctx, s) {
				return
			}
		case connectivity.Shutdown:
			return
		}
	}
}

func (co *conn) close() {
	_ = co.cc.Close()
	if w := co.wire.Load(); w != nil {
		_ = w.Close()
	}
}

// dial connects to the address that first responds as the correct node.
func (co *conn) dial(ctx context.Context) (net.Conn, error) {
	co.dialing.Store(co.c.clock())
	defer co.dialing.Store(0)
	addrs := co.c.cfg.Addresses(co.key.node)
	if len(addrs) == 0 {
		time.AfterFunc(0, func() { co.c.drop(co) }) // in the background, because drop waits for this attempt
		return nil, notKnown(co.key.node)
	}
	l, err := co.dialAny(ctx, addressesToTry(addrs, int(co.failedDials.Load())))
	if err != nil {
		co.failedDials.Add(1)
		co.fail(err)
		return nil, err
	}
	co.failedDials.Store(0)
	co.rtt.Store(int64(l.rtt))
	co.peer.Store(&l.peer)
	co.wire.Store(l.wire)
	co.failed.Store(false)
	return withWindow(co.key.class, l.wire.Conn, l.conn), nil
}

// link is a connection that is ready for HTTP/2.
type link struct {
	conn net.Conn // over wire
	wire *wire
	peer Peer
	rtt  time.Duration
}

func (co *conn) dialAny(ctx context.Context, addrs []string) (*link, error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	type result struct {
		link *link
		err  error
	}
	results := make(chan result)
	next := time.NewTimer(0)
	defer next.Stop()
	started, ended := 0, 0
	var all []error
	for {
		select {
		case <-next.C:
			if started == len(addrs) {
				continue
			}
			addr := addrs[started]
			started++
			next.Reset(addressStagger)
			wg.Go(func() {
				l, err := co.dialOne(ctx, addr)
				select {
				case results <- result{l, err}:
				case <-ctx.Done():
					if err == nil {
						_ = l.wire.Close()
					}
				}
			})
		case r := <-results:
			if r.err == nil {
				return r.link, nil
			}
			ended++
			all = append(all, r.err)
			if ended == len(addrs) {
				return nil, errors.Join(all...)
			}
			next.Reset(0) // do not wait with the next address when one has just failed
		case <-ctx.Done():
			return nil, errors.Join(append(all, fmt.Errorf("no response from %v", addrs))...)
		}
	}
}

func (co *conn) dialOne(ctx context.Context, addr string) (_ *link, err error) {
	defer func() {
		if _, ok := errors.AsType[namesakeError](err); ok {
			co.c.note(co.key.node, addr)
		} else if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
			co.c.forgetNamesake(co.key.node, addr)
		}
	}()
	raw, err := co.c.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	l, err := co.handshake(ctx, raw, addr)
	if err == nil {
		co.c.sockets.add(co.key.node, addr, raw)
		co.c.sockets.noteRoundTrip(co.key.node, l.rtt)
	}
	return l, err
}

// handshake verifies the peer on a raw connection, which it closes after an error.
func (co *conn) handshake(ctx context.Context, raw net.Conn, addr string) (*link, error) {
	w := &wire{Conn: raw, co: co}
	w.quiet.Store(1)
	w.read.Store(co.c.clock())
	cfg := &co.c.cfg
	g := &caller{self: cfg.Self, storeID: cfg.StoreID(), software: cfg.Software, class: co.key.class, want: co.key.node, now: cfg.Now, least: versionMin(cfg.Format)}
	if cfg.Identity != nil {
		id := cfg.Identity()
		if id == nil {
			_ = raw.Close()
			return nil, errs.New(errs.Unavailable, "rpc.dial", string(cfg.Self), "this node has no certificate yet")
		}
		g.tls, g.verify, w.authority = id.ClientTLS(), id.Verify, id.Authority()
	}
	conn, p, rtt, err := g.greet(ctx, w)
	if err != nil {
		if cfg.OnGreetingError != nil {
			cfg.OnGreetingError(err)
		}
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	w.arrival = co.c.of(co.key.node)
	rtt = co.c.sockets.withoutLoad(co.key.node, sendQueueOf(raw), rtt)
	l := &link{conn: conn, wire: w, peer: p, rtt: max(rtt, 1)}
	if tc, ok := conn.(*tls.Conn); ok {
		l.conn = &abrupt{Conn: tc, raw: w}
	}
	return l, nil
}

func (co *conn) fail(err error) {
	co.c.sockets.noteFailure(co.key.node)
	co.lastErr.Store(&err)
	if !co.failed.Swap(true) {
		co.c.cfg.Logger.Info("node unreachable", "node", string(co.key.node), "class", co.key.class.String(), "reason", err.Error())
	}
}

// failure returns the error of calls that are not even tried.
func (co *conn) failure() error {
	text := "not connected yet"
	if p := co.lastErr.Load(); p != nil {
		text = (*p).Error()
	}
	return &errs.Error{Kind: errs.Unavailable, Op: "rpc.call", Subject: string(co.key.node), Err: &transportError{text: text}}
}

// ready waits for an attempt to connect that has just begun. If the last attempt failed, it returns an error
// immediately.
func (co *conn) ready(ctx context.Context) error {
	if co.cc.GetState() == connectivity.Ready {
		return nil
	}
	var wait context.Context
	for {
		s := co.cc.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.TransientFailure:
			return co.failure()
		case connectivity.Shutdown:
			return &errs.Error{Kind: errs.Closed, Op: "rpc.call", Subject: string(co.key.node), Err: &transportError{text: "the connection was closed"}}
		case connectivity.Idle:
			co.cc.Connect()
		}
		if co.failed.Load() {
			return co.failure()
		}
		if wait == nil {
			span := co.c.cfg.ConnectWait
			if co.peer.Load() == nil && co.lastErr.Load() == nil {
				span = max(span, co.c.cfg.ConnectTimeout) // nothing indicates a failure yet, and handshakes take long when all nodes start at the same time
			}
			until := time.Now().Add(span)
			if at := co.dialing.Load(); s == connectivity.Connecting && at != 0 {
				until = until.Add(-time.Duration(co.c.clock() - at))
			}
			var cancel context.CancelFunc
			wait, cancel = context.WithDeadline(ctx, until)
			defer cancel()
		}
		if !co.cc.WaitForStateChange(wait, s) {
			if err := ctx.Err(); err != nil {
				return err
			}
			return co.failure()
		}
	}
}

// begin admits a call and counts it. The caller must decrement co.calls when the call ends.
func (co *conn) begin(ctx context.Context, method string) error {
	if err := co.ready(ctx); err != nil {
		return err
	}
	if err := co.c.cfg.Gate.check(co.key.node, method); err != nil {
		return &errs.Error{Kind: errs.Unavailable, Op: "rpc.call", Subject: string(co.key.node), Err: &transportError{text: err.Error()}}
	}
	if co.calls.Add(1) > int64(co.c.cfg.CallsMax) {
		co.calls.Add(-1)
		return &errs.Error{Kind: errs.Busy, Op: "rpc.call", Subject: string(co.key.node), Detail: "too many calls are in flight", Err: &transportError{text: co.key.class.String()}}
	}
	return nil
}

// Invoke makes one unary call. Its errors are those of package errs; see FromStatus.
func (co *conn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := co.begin(ctx, method); err != nil {
		return err
	}
	defer co.calls.Add(-1)
	if _, ok := ctx.Deadline(); !ok {
		limited, cancel := context.WithTimeout(ctx, co.c.cfg.CallTimeout)
		defer cancel()
		err := co.invoke(limited, method, args, reply, opts...)
		if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			return &errs.Error{Kind: errs.Timeout, Op: "rpc.call", Subject: method, Err: &transportError{text: "no answer from " + string(co.key.node), sent: true}}
		}
		return err
	}
	return co.invoke(ctx, method, args, reply, opts...)
}

func (co *conn) invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	co.expect()
	co.watch()
	defer co.waiting.Add(-1)
	return co.cc.Invoke(ctx, method, args, reply, opts...)
}

// NewStream opens a stream, which counts as a call until it has ended.
func (co *conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := co.begin(ctx, method); err != nil {
		return nil, err
	}
	var once sync.Once
	finish := func(error) { once.Do(func() { co.calls.Add(-1) }) }
	s, err := co.cc.NewStream(ctx, desc, method, append(opts[:len(opts):len(opts)], grpc.OnFinish(finish))...)
	if err != nil {
		finish(err)
		return nil, err
	}
	return &watchedStream{ClientStream: s, co: co}, nil
}

// watchedStream watches the peer while a goroutine waits for it.
type watchedStream struct {
	grpc.ClientStream
	co *conn
}

func (s *watchedStream) SendMsg(m any) error {
	s.co.expect()
	s.co.watch()
	defer s.co.waiting.Add(-1)
	return s.ClientStream.SendMsg(m)
}

func (s *watchedStream) RecvMsg(m any) error {
	s.co.watch()
	defer s.co.waiting.Add(-1)
	return s.ClientStream.RecvMsg(m)
}

// watch counts a goroutine that waits for the peer, and makes sure that check runs.
func (co *conn) watch() {
	co.waiting.Add(1)
	co.arm()
}

// expect ends the long intervals between pings of a quiet connection.
func (co *conn) expect() {
	if w := co.wire.Load(); w != nil && w.quiet.Load() != 1 {
		w.quiet.Store(1)
	}
}

func (co *conn) arm() {
	if !co.armed.Load() && co.armed.CompareAndSwap(false, true) {
		time.AfterFunc(pulse.Within(co.c.cfg.Silence/2), co.check)
	}
}

// check runs every half Silence while a response is due. It pings a silent peer, and closes the connection if that has
// no effect.
func (co *conn) check() {
	if co.c.ctx.Err() != nil {
		return
	}
	co.armed.Store(false)
	w := co.wire.Load()
	if w == nil || w.closed.Load() {
		return // attempts to connect have their own limit, and the next call schedules check again
	}
	owed := w.owed.Load()
	waiting := co.waiting.Load() > 0
	if owed == 0 && !waiting {
		return
	}
	now := co.c.clock()
	silence := int64(co.c.cfg.Silence)
	if owed != 0 && now-owed >= silence {
		co.suspectOthers() // so that all failed connections are detected together
		co.ping(w)
	} else if waiting && now-w.read.Load() >= silence*w.quiet.Load() {
		co.ping(w)
	}
	co.arm()
}

// ping asks the peer for a sign of life. Anything that arrives counts, because the response itself may be delayed on a
// slow line.
func (co *conn) ping(w *wire) {
	if !co.pinging.CompareAndSwap(false, true) {
		return
	}
	defer co.pinging.Store(false)
	before := w.reads.Load()
	ctx, cancel := context.WithTimeout(co.c.ctx, co.c.cfg.PingTimeout)
	defer cancel()
	err := co.cc.Invoke(ctx, methodPing, &nodepb.PingRequest{}, &nodepb.PingResponse{})
	if err == nil {
		w.quiet.Store(min(w.quiet.Load()*2, pingEveryMax))
		return
	}
	// This process may have been suspended in the meantime: let data that has arrived be read.
	grace, done := context.WithTimeout(co.c.ctx, co.c.cfg.PingTimeout/10)
	<-grace.Done()
	done()
	if w.reads.Load() != before || w.closed.Load() || co.c.ctx.Err() != nil || ctx.Err() == nil {
		return
	}
	co.c.sockets.noteInterruption(co.key.node)
	co.fail(fmt.Errorf("the node has not responded for %v", time.Duration(co.c.clock()-w.read.Load()).Round(time.Millisecond)))
	_ = w.Close()
	co.suspectOthers()
}

// suspectOthers pings the same peer on its other connections, including lanes, because this one is silent.
func (co *conn) suspectOthers() {
	co.c.pingAll(co.key.node, co)
	for _, l := range co.c.lanesOf(func(l *Lane) bool { return l.Peer.Node == co.key.node }) {
		time.AfterFunc(0, l.watch.ask)
	}
}

// pingAll pings a node on each of its gRPC connections, in the background. except may be nil.
func (c *Client) pingAll(node topology.NodeID, except *conn) {
	for _, co := range c.all(node) {
		w := co.wire.Load()
		if co != except && w != nil && !w.closed.Load() {
			time.AfterFunc(0, func() { co.ping(w) })
		}
	}
}

// wire is a raw connection that records when the peer last gave a sign of life.
type wire struct {
	net.Conn
	co     *conn
	reads  atomic.Int64 // number of reads that returned data
	read   atomic.Int64 // time of the last one, by Client.clock
	owed   atomic.Int64 // time of the first write since then, or 0
	quiet  atomic.Int64 // after this multiple of Silence, the peer is pinged for a call that is only waiting
	closed atomic.Bool

	authority pki.Authority // of this node's certificate when the connection began
	arrival   *arrival      // nil during the greeting
}

func (w *wire) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.read.Store(w.co.c.clock())
		w.reads.Add(1)
		w.arrival.note()
		w.co.bytes.Add(int64(n))
		w.owed.Store(0)
	}
	if err != nil && !w.closed.Load() {
		if errors.Is(err, io.EOF) {
			err = errors.New("the node closed the connection")
		}
		w.co.lastErr.Store(&err)
		w.co.noteReset(err)
	}
	return n, err
}

func (w *wire) Write(b []byte) (int, error) {
	if w.owed.Load() == 0 {
		w.owed.CompareAndSwap(0, w.co.c.clock())
	}
	w.co.bytes.Add(int64(len(b)))
	n, err := w.Conn.Write(b)
	if err != nil { // until its reader fails too, gRPC retries new calls on this connection without a pause
		w.co.noteReset(err)
		_ = w.Conn.Close()
	}
	return n, err
}

func (w *wire) Close() error {
	w.closed.Store(true)
	return w.Conn.Close()
}

// abrupt is a TLS connection that closes without a closing message, because that would have to wait for a peer that no
// longer reads.
type abrupt struct {
	*tls.Conn
	raw net.Conn
}

func (a *abrupt) Close() error { return a.raw.Close() }
