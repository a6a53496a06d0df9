package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/codec/widegcm"
	"cairn/storage/topology"
)

// Limits of a server.
const (
	streamWindowBytes   = 1 << 20 // unread bytes of one call
	connWindowBytes     = 8 << 20 // unread bytes of one connection
	greetTimeout        = 5 * time.Second
	idlePingAfter       = 20 * time.Second // after which a silent caller is pinged ...
	idlePingTimeout     = 10 * time.Second // ... and after which it counts as failed
	streamsPerConnMax   = 4096
	streamWorkers       = 16 // goroutines kept for short calls: growing a new stack is a fifth of their cost
	refusalLogEvery     = time.Minute
	refusalLogEntries   = 256
	refusalDrainTimeout = time.Second
	newcomersMax        = 256              // connections whose callers are not known to be members yet
	newcomerTurn        = time.Second      // minimum time for each of them when there are too many
	joiningMax          = 64               // limit for joining nodes among them ...
	joiningLife         = 30 * time.Second // ... and how long each of these may last
)

// ServerConfig configures a Server.
type ServerConfig struct {
	Self    topology.NodeID
	StoreID func() string // required; empty while it is not known
	// Format returns the store's format as far as known. Nodes whose release does not know it are rejected. nil: all are
	// accepted.
	Format func() topology.Format
	// Identity returns the node's certificate. It is called for every connection. nil: plaintext, where callers are not
	// authenticated.
	Identity func() *pki.Identity
	// Admit returns why a node may not call, or nil. Foreign: it is not a member (any more). Admit is called for every
	// connection and every call, so it must be quick. nil: all nodes of the store are admitted.
	Admit    func(topology.NodeID) error
	Era      func() topology.Era // of the metadata here, for a Refusal; needs Admit; may be nil
	Alone    func() bool         // reports whether no other node has ever joined this one; may be nil
	Gate     Gate
	Software string // for display only
	Logger   *slog.Logger
	Now      func() time.Time // used to check certificates; default time.Now
	WideGCM  *widegcm.Guard   // encrypts lanes; nil: the standard library does

	ConnsMax int // of members; default 4096; further ones are rejected with Busy
	CallsMax int // in flight, including streams; default 16384; further ones are rejected with Busy
}

// Server serves the calls of other nodes. Create it, register services, and then call Serve.
type Server struct {
	arrivals
	namesakes
	cfg      ServerConfig
	grpc     *grpc.Server
	calls    atomic.Int64
	conns    atomic.Int64 // of members
	fresh    newcomers
	lanes    lanes
	draining chan struct{}
	stop     sync.Once
	logged   refusals
}

var _ grpc.ServiceRegistrar = (*Server)(nil)

// NewServer returns a server that so far only serves Peer (the pings of peers).
func NewServer(cfg ServerConfig) *Server {
	cfg.ConnsMax = cmp.Or(cfg.ConnsMax, 4096)
	cfg.CallsMax = cmp.Or(cfg.CallsMax, 16384)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Server{cfg: cfg, draining: make(chan struct{})}
	opts := append(ServerOptions(),
		grpc.Creds(serverCreds{s}),
		grpc.ConnectionTimeout(greetTimeout),
		grpc.MaxConcurrentStreams(streamsPerConnMax),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(connWindowBytes),
		// This ends the calls of a disconnected caller, because nothing else reports that it is gone.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: idlePingAfter, Timeout: idlePingTimeout}),
		grpc.WaitForHandlers(true),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			if err := s.enter(ctx, info.FullMethod); err != nil {
				return nil, err
			}
			defer s.calls.Add(-1)
			return h(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			if err := s.enter(ss.Context(), info.FullMethod); err != nil {
				return err
			}
			defer s.calls.Add(-1)
			p, _ := PeerOf(ss.Context())
			return h(srv, checkedStream{ss, func() error { return s.cfg.Gate.checkCaller(p.Node, info.FullMethod) }})
		}),
	)
	s.grpc = grpc.NewServer(opts...)
	nodepb.RegisterPeerServer(s, pinged{})
	return s
}

// RegisterService adds a service. Call it only before Serve.
func (s *Server) RegisterService(d *grpc.ServiceDesc, impl any) { s.grpc.RegisterService(d, impl) }

// Serve serves calls on lis, which it closes, until Stop (then it returns nil) or until lis fails. It may run for
// several listeners.
func (s *Server) Serve(lis net.Listener) error {
	err := s.grpc.Serve(&boundedListener{Listener: lis, s: s})
	if errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// Draining returns a channel that is closed when Stop begins. Streams that would not end on their own must end then.
func (s *Server) Draining() <-chan struct{} { return s.draining }

// Stop accepts no more calls, waits for those in flight until ctx ends, and then interrupts them. When it returns, no
// handler is running.
func (s *Server) Stop(ctx context.Context) {
	s.stop.Do(func() { close(s.draining) })
	s.lanes.close(false)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.grpc.GracefulStop()
	}()
	defer s.lanes.stop(ctx)
	select {
	case <-done:
	case <-ctx.Done():
		s.grpc.Stop()
		<-done
	}
}

// Methods that do not require a valid certificate.
const (
	methodPing  = nodepb.Peer_Ping_FullMethodName
	methodJoin  = nodepb.Join_Join_FullMethodName
	methodRenew = nodepb.Join_Renew_FullMethodName
)

// enter admits a call and counts it.
func (s *Server) enter(ctx context.Context, method string) error {
	p, ok := PeerOf(ctx)
	switch {
	case !ok:
		return errs.New(errs.AccessDenied, "rpc.enter", method, "an unknown caller")
	case p.Joining:
		if method != methodJoin {
			return errs.New(errs.AccessDenied, "rpc.enter", method, "the caller has no certificate: it may only join")
		}
	case p.Expired:
		if method != methodRenew && method != methodPing {
			return errs.New(errs.AccessDenied, "rpc.enter", method, "the caller's certificate has expired: it may only renew it")
		}
	}
	if !p.Joining {
		if err := s.admit(p.Node, method); err != nil {
			return err
		}
	}
	if s.calls.Add(1) > int64(s.cfg.CallsMax) {
		s.calls.Add(-1)
		return errs.Newf(errs.Busy, "rpc.enter", method, "%d calls are in flight", s.cfg.CallsMax)
	}
	return nil
}

// admit returns why a node may not make a call, or nil.
func (s *Server) admit(node topology.NodeID, method string) error {
	if s.cfg.Admit != nil {
		if err := s.cfg.Admit(node); err != nil {
			return err
		}
	}
	return s.cfg.Gate.checkCaller(node, method)
}

// Caller returns the authenticated node that made the call, or AccessDenied if there is none.
func Caller(ctx context.Context) (topology.NodeID, error) {
	p, ok := PeerOf(ctx)
	if !ok || p.Joining || p.Node == "" {
		return "", errs.New(errs.AccessDenied, "rpc.caller", "", "the caller is not a member of the cluster")
	}
	return p.Node, nil
}

// PeerOf returns what is known about the caller, within a handler of a Server.
func PeerOf(ctx context.Context) (Peer, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return Peer{}, false
	}
	a, ok := p.AuthInfo.(authInfo)
	return a.Peer, ok
}

type authInfo struct{ Peer }

func (authInfo) AuthType() string { return "cairn" }

// serverCreds verifies callers: TLS, certificate, greeting.
type serverCreds struct{ s *Server }

var _ credentials.TransportCredentials = serverCreds{}

func (c serverCreds) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "cairn"}
}
func (c serverCreds) Clone() credentials.TransportCredentials { return c }
func (c serverCreds) OverrideServerName(string) error         { return nil }

func (c serverCreds) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are a server's")
}

// ServerHandshake runs under the deadline that grpc sets on raw. grpc closes raw after an error.
func (c serverCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, p, err := c.s.greet(raw)
	if err != nil {
		if !errors.Is(err, io.EOF) { // EOF: a client only checked whether the port is open
			c.s.logged.log(c.s.cfg.Logger, raw.RemoteAddr(), err)
		}
		return nil, nil, err
	}
	if p.Class == Payloads {
		if err := c.s.dispatch(raw, conn, p); err != nil {
			return nil, nil, err
		}
		return nil, nil, credentials.ErrConnDispatched
	}
	return &receipts{Conn: withWindow(p.Class, raw, conn)}, authInfo{p}, nil
}

func (s *Server) greet(raw net.Conn) (net.Conn, Peer, error) {
	conn := raw
	var id *pki.Identity
	if s.cfg.Identity != nil {
		if id = s.cfg.Identity(); id == nil {
			return nil, Peer{}, errs.New(errs.Unavailable, "rpc.greet", string(s.cfg.Self), "this node has no certificate yet")
		}
		tc := tls.Server(raw, id.ServerTLS())
		if err := tc.Handshake(); err != nil {
			var rec tls.RecordHeaderError
			if errors.As(err, &rec) && rec.Conn != nil && string(rec.RecordHeader[:len(greetingMagic)]) == greetingMagic {
				return nil, Peer{}, s.refuse(raw, errs.New(errs.Foreign, "rpc.greet", string(s.cfg.Self), "the caller speaks plaintext, the node called wants TLS: set --cluster-plaintext on all nodes or on none"))
			}
			if rec.Conn != nil {
				answerHTTP(raw)
			}
			return nil, Peer{}, errs.Wrap(errs.AccessDenied, "rpc.greet", "", err)
		}
		conn = tc
	}
	g, err := readGreeting(conn)
	if errors.Is(err, errSpeaksTLS) {
		return nil, Peer{}, s.refuse(conn, errs.New(errs.Foreign, "rpc.greet", string(s.cfg.Self), "the caller wants TLS, the node called speaks plaintext: set --cluster-plaintext on all nodes or on none"))
	}
	if errors.Is(err, errNotGreeting) {
		answerHTTP(conn)
	}
	if err != nil {
		return nil, Peer{}, errs.Wrap(errs.AccessDenied, "rpc.greet", "", err)
	}
	p, err := s.judge(g, conn, id)
	if err != nil {
		return nil, Peer{}, s.refuse(conn, s.refusalOf(g, s.markNamesake(g, conn, id, err)))
	}
	if c, ok := raw.(*countedConn); ok {
		if id != nil && !p.Joining && !p.Expired {
			c.trusted = func() bool { return s.cfg.Identity().Trusts(p.shown) }
		}
		if !p.Joining {
			c.arrival = s.of(p.Node)
		}
		if err := c.known(p.Joining); err != nil {
			return nil, Peer{}, s.refuse(conn, err)
		}
	}
	if err := writeGreeting(conn, s.greeting()); err != nil {
		return nil, Peer{}, errs.Wrap(errs.Unavailable, "rpc.greet", g.Node, err)
	}
	if tc, ok := conn.(*tls.Conn); ok {
		conn = &abrupt{Conn: tc, raw: raw}
	}
	return conn, p, nil
}

func (s *Server) greeting() *nodepb.Greeting {
	return &nodepb.Greeting{
		Version: Version, VersionMin: versionMin(s.cfg.Format), StoreId: s.cfg.StoreID(), Node: string(s.cfg.Self),
		Software: s.cfg.Software, TimeMs: s.cfg.Now().UnixMilli(),
	}
}

// judge verifies the caller, and returns an error if it must be rejected.
func (s *Server) judge(g *nodepb.Greeting, conn net.Conn, id *pki.Identity) (Peer, error) {
	p := Peer{
		Node: topology.NodeID(g.Node), Class: Class(g.Class), Software: g.Software, Joining: g.Joining,
		ClockOffset: time.UnixMilli(g.TimeMs).Sub(s.cfg.Now()),
	}
	var err error
	if p.Version, err = agree(g, versionMin(s.cfg.Format)); err != nil {
		return p, err
	}
	if err := pki.CheckNodeName(p.Node); err != nil {
		return p, err
	}
	if g.Class >= uint32(classes) && (p.Class != Payloads || s.lanes.services == nil || g.Joining || g.Renewing) {
		return p, errs.Newf(errs.InvalidArgument, "rpc.greet", g.Node, "connections of class %d are not known here: run the same version on all nodes", g.Class)
	}
	if ours := s.cfg.StoreID(); ours == "" || g.StoreId != ours {
		if id != nil {
			if _, err := id.Verify(conn.(*tls.Conn).ConnectionState().PeerCertificates, s.cfg.Now()); err != nil {
				return p, strangersStore(s.cfg.Self, g.StoreId) // a caller without a certificate of this store must not learn what is here
			}
		}
		return p, otherStore(s.cfg.Self, ours, g.StoreId)
	}
	if g.WantNode != "" && g.WantNode != string(s.cfg.Self) {
		return p, otherNode(s.cfg.Self, topology.NodeID(g.WantNode))
	}
	if p.Joining {
		return p, nil
	}
	if id != nil {
		vp, err := id.Verify(conn.(*tls.Conn).ConnectionState().PeerCertificates, s.cfg.Now())
		if err != nil {
			return p, err
		}
		if vp.Node != p.Node {
			return p, errs.Newf(errs.AccessDenied, "rpc.greet", g.Node, "the caller calls itself %s but its certificate belongs to node %s", g.Node, vp.Node)
		}
		switch p.Expired, p.shown = vp.Expired || vp.Replaced, vp; {
		case vp.Replaced && !g.Renewing:
			return p, errs.New(errs.AccessDenied, "rpc.greet", g.Node, "the caller's certificate is from an authority that was replaced: it is renewed automatically")
		case vp.Expired && !g.Renewing:
			return p, errs.New(errs.AccessDenied, "rpc.greet", g.Node, "the caller's certificate has expired: it has to renew it first (or is the clock of either machine wrong?)")
		}
	}
	if s.cfg.Admit != nil {
		if err := s.cfg.Admit(p.Node); err != nil {
			return p, err
		}
	}
	return p, nil
}

// refuse sends the reason to the caller, if that still listens, and returns the reason.
func (s *Server) refuse(conn net.Conn, reason error) error {
	g := s.greeting()
	g.StoreId = "" // a rejected caller may be anyone
	var e *errs.Error
	if !errors.As(reason, &e) {
		e = errs.New(errs.Other, "rpc.greet", "", reason.Error())
	}
	if r, ok := errors.AsType[*Refusal](reason); ok {
		g.Era, g.Removed = uint64(r.Era), r.Removed
	}
	g.Refusal = &nodepb.Error{Kind: uint32(e.Kind), Op: cut(e.Op), Subject: cut(e.Subject), Detail: cut(text(e))}
	_ = conn.SetDeadline(time.Now().Add(refusalDrainTimeout))
	if writeGreeting(conn, g) == nil {
		// Closing a connection with unread bytes would reset it, and the rejection would be lost.
		if half, ok := conn.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
		var rest [512]byte
		for range 64 {
			if _, err := conn.Read(rest[:]); err != nil {
				break
			}
		}
	}
	return reason
}

// text returns what is wrong, without operation and subject.
func text(e *errs.Error) string {
	switch {
	case e.Err == nil:
		return e.Detail
	case e.Detail == "":
		return e.Err.Error()
	}
	return e.Detail + ": " + e.Err.Error()
}

// refusals logs why callers are rejected, each reason once a minute, because they retry every second.
type refusals struct {
	mu   sync.Mutex
	last map[string]time.Time
}

func (r *refusals) log(log *slog.Logger, from net.Addr, err error) {
	host, _, serr := net.SplitHostPort(from.String())
	if serr != nil {
		host = from.String()
	}
	key := host + " " + strings.ToValidUTF8(err.Error(), "?")
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if at, ok := r.last[key]; ok && now.Sub(at) < refusalLogEvery {
		return
	}
	if r.last == nil || len(r.last) >= refusalLogEntries {
		r.last = map[string]time.Time{}
	}
	r.last[key] = now
	log.Warn("rejected connection from another node", "from", host, "reason", err.Error())
}

// newcomers contains the connections whose callers have not proven yet that they are members, and those of joining
// nodes. They have their own limit, so that unknown callers take no capacity from members.
type newcomers struct {
	mu      sync.Mutex
	conns   []*countedConn // in order of arrival
	joining int
}

// add adds a connection. If there are too many, it closes the oldest one that has had its minimum time. It returns
// false if there is none.
func (n *newcomers) add(c *countedConn) bool {
	n.mu.Lock()
	var out *countedConn
	if len(n.conns) >= newcomersMax {
		if out = n.conns[0]; time.Since(out.since) < newcomerTurn {
			n.mu.Unlock()
			return false
		}
		n.removeLocked(out)
	}
	n.conns = append(n.conns, c)
	n.mu.Unlock()
	if out != nil {
		_ = out.Close()
	}
	return true
}

func (n *newcomers) removeLocked(c *countedConn) {
	if i := slices.Index(n.conns, c); i >= 0 {
		n.conns = slices.Delete(n.conns, i, i+1)
	}
	if c.joining {
		c.joining = false
		n.joining--
	}
}

// boundedListener immediately closes newcomers over the limit.
type boundedListener struct {
	net.Listener
	s *Server
}

func (l *boundedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &countedConn{Conn: conn, s: l.s, since: time.Now()}
		if l.s.fresh.add(c) {
			return c, nil
		}
		_ = conn.Close()
	}
}

// countedConn is a newcomer's connection, and later a member's, or a joining node's for a limited time.
type countedConn struct {
	net.Conn
	s     *Server
	since time.Time
	// trusted returns false once the caller's certificate would only allow its own renewal. It is set before anything but
	// the greeting is read. nil means always true.
	trusted func() bool
	arrival *arrival // of a member; set at the same time

	dispatched atomic.Bool // it is a lane: deadlines that gRPC sets no longer apply

	// Protected by s.fresh.mu.
	joining bool
	member  bool
	closed  bool
	end     *time.Timer // ends a joining node's connection
}

// known is called once it is known whether the caller is a member or a joining node. Error: Busy.
func (c *countedConn) known(joining bool) error {
	n := &c.s.fresh
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case c.closed:
		return errs.New(errs.Busy, "rpc.greet", string(c.s.cfg.Self), "too many connections")
	case joining && n.joining >= joiningMax:
		return errs.Newf(errs.Busy, "rpc.greet", string(c.s.cfg.Self), "%d connections of joining nodes are open", joiningMax)
	case joining:
		c.joining = true
		n.joining++
		c.end = time.AfterFunc(joiningLife, func() { _ = c.Close() })
		return nil
	case c.s.conns.Load() >= int64(c.s.cfg.ConnsMax):
		return errs.Newf(errs.Busy, "rpc.greet", string(c.s.cfg.Self), "%d connections of other nodes are open", c.s.cfg.ConnsMax)
	}
	n.removeLocked(c)
	c.member = true
	c.s.conns.Add(1) // under the lock, so that the limit is exact
	return nil
}

// Read returns an error if the caller has kept the connection beyond the end of its authority. By then, members have
// opened another one (Client.Refresh).
func (c *countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.arrival.note()
	}
	if c.trusted != nil && !c.trusted() {
		return 0, errs.New(errs.AccessDenied, "rpc.read", "", "the connection began with a certificate of an authority that was replaced")
	}
	return n, err
}

// Traffic implements TrafficCounter.
func (c *countedConn) Traffic() (topology.LinkTraffic, bool) { return socketTraffic(c.Conn) }

func (c *countedConn) Close() error {
	n := &c.s.fresh
	n.mu.Lock()
	if !c.closed {
		c.closed = true
		n.removeLocked(c)
		if c.member {
			c.s.conns.Add(-1)
		}
		if c.end != nil {
			c.end.Stop()
		}
	}
	n.mu.Unlock()
	return c.Conn.Close()
}

// SetDeadline is called by gRPC, which also sets the deadline after a handshake.
func (c *countedConn) SetDeadline(t time.Time) error {
	if c.dispatched.Load() {
		return nil
	}
	return c.Conn.SetDeadline(t)
}

// CloseWrite closes the sending half, if the connection supports that.
func (c *countedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// pinged serves Peer.
type pinged struct{ nodepb.UnimplementedPeerServer }

func (pinged) Ping(context.Context, *nodepb.PingRequest) (*nodepb.PingResponse, error) {
	return &nodepb.PingResponse{}, nil
}
