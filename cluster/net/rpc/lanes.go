package rpc

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// LaneServices maps the names of the services that lanes can use to their functions. The first message of a lane
// contains the name, and nothing else.
type LaneServices map[string]func(*Lane)

// Serve runs the service that is named in the first message of a lane, until it returns.
func (ls LaneServices) Serve(l *Lane) {
	defer l.Close()
	if name, err := l.Next(); err == nil && ls[string(name)] != nil {
		ls[string(name)](l)
	}
}

// Lane opens a connection for payloads to a service on a node. owes reports whether a response is due on the lane:
// while it is, a silent node is detected as on other connections. Errors: Unavailable, and those of greetings.
func (c *Client) Lane(ctx context.Context, node topology.NodeID, service string, owes func() bool) (*Lane, error) {
	if !c.Reachable(node) {
		return nil, errs.Wrap(errs.Unavailable, "rpc.lane", string(node), c.LastError(node))
	}
	addrs := c.cfg.Addresses(node)
	if len(addrs) == 0 {
		return nil, notKnown(node)
	}
	// Only gRPC connections decide whether a node is Reachable, and they notice when it returns. So there must be one, and it
	// must learn of silence. Otherwise, every attempt to open a lane to a silent node would take the whole ConnectTimeout.
	if _, err := c.conn(node, Bulk); err != nil {
		return nil, err
	}
	silent := time.AfterFunc(c.cfg.Silence, func() { c.pingAll(node, nil) })
	defer silent.Stop()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ConnectTimeout)
	defer cancel()
	co := &conn{c: c, key: connKey{node, Payloads}}
	made, err := co.dialAny(ctx, addrs[:min(len(addrs), addressesMax)])
	if err != nil {
		c.sockets.noteFailure(node)
		return nil, errs.Wrap(errs.Unavailable, "rpc.lane", string(node), err)
	}
	l, err := laneOver(resetWatcher{made.wire.Conn, co}, made.conn, true, c.cfg.WideGCM)
	if err != nil {
		_ = made.wire.Close()
		return nil, err
	}
	l.Peer, l.buffers = made.peer, &c.buffers
	l.watch = &laneWatch{c: c, lane: l, owes: owes, wire: made.wire}
	l.heard.Store(c.clock())
	l.done = func() { c.forgetLane(l) }
	if err := errors.Join(l.Write([]byte(service)), l.Flush()); err != nil {
		_ = made.wire.Close()
		return nil, errs.Wrap(errs.Unavailable, "rpc.lane", string(node), err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		_ = made.wire.Close()
		return nil, errs.New(errs.Closed, "rpc.lane", string(node), "")
	}
	if c.mu.lanes == nil {
		c.mu.lanes = map[*Lane]struct{}{}
	}
	c.mu.lanes[l] = struct{}{}
	return l, nil
}

func (c *Client) forgetLane(l *Lane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.lanes, l)
}

// lanesOf returns the lanes for which pick returns true.
func (c *Client) lanesOf(pick func(*Lane) bool) (picked []*Lane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range c.mu.lanes {
		if pick(l) {
			picked = append(picked, l)
		}
	}
	return picked
}

// laneWatch detects that a node is silent while it owes a response on a lane. It asks on the lane itself, because the
// node's other connections may be newer, and lead elsewhere.
type laneWatch struct {
	c      *Client
	lane   *Lane
	wire   *wire // contains the authority with which the lane began
	owes   func() bool
	armed  atomic.Bool
	asking atomic.Bool
	since  atomic.Int64 // when it was armed
}

func (w *laneWatch) clock() int64 { return w.c.clock() }

func (w *laneWatch) arm() {
	if !w.armed.Load() && w.armed.CompareAndSwap(false, true) {
		w.since.Store(w.clock())
		time.AfterFunc(w.c.cfg.Silence/2, w.look)
	}
}

// look runs every half Silence while a response is due.
func (w *laneWatch) look() {
	if w.lane.closed.Load() || w.c.ctx.Err() != nil {
		return
	}
	if !w.owes() {
		w.armed.Store(false)
		if w.owes() { // in the meantime
			w.arm()
		}
		return
	}
	if w.clock()-max(w.lane.heard.Load(), w.since.Load()) >= int64(w.c.cfg.Silence) {
		w.ask()
	}
	time.AfterFunc(w.c.cfg.Silence/2, w.look)
}

// ask closes the lane unless something arrives on it in time. A drive that hangs does not matter, because the reader at
// the other end responds anyway.
func (w *laneWatch) ask() {
	if w.lane.closed.Load() || !w.asking.CompareAndSwap(false, true) {
		return
	}
	heard := w.lane.heard.Load()
	time.AfterFunc(w.c.cfg.PingTimeout, func() {
		if w.lane.heard.Load() != heard {
			w.asking.Store(false)
			return
		}
		// This process may have been suspended in the meantime: let data that has arrived be read.
		time.AfterFunc(w.c.cfg.PingTimeout/10, func() {
			defer w.asking.Store(false)
			if w.lane.heard.Load() == heard {
				w.c.sockets.noteInterruption(w.lane.Peer.Node)
				w.lane.Close()
				w.c.pingAll(w.lane.Peer.Node, nil)
			}
		})
	})
	w.lane.giveSign() // may wait for a peer that reads nothing
}

// HandleLanes adds services for lanes. Call it only before Serve. Without services, the server rejects lanes.
func (s *Server) HandleLanes(ls LaneServices) {
	if s.lanes.services == nil {
		s.lanes.services = LaneServices{probeService: serveProbe}
	}
	maps.Copy(s.lanes.services, ls)
}

// lanes contains the lanes that other nodes have opened.
type lanes struct {
	services LaneServices
	buffers  sync.Pool

	mu      sync.Mutex
	open    map[*Lane]bool // whether its service has begun
	closed  bool
	running sync.WaitGroup
}

// dispatch serves a connection as a lane from now on.
func (s *Server) dispatch(raw, conn net.Conn, p Peer) error {
	l, err := laneOver(raw, conn, false, s.cfg.WideGCM)
	if err != nil {
		return err
	}
	c := raw.(*countedConn) // Serve creates only these
	c.dispatched.Store(true)
	if err := c.Conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	l.Peer, l.buffers = p, &s.lanes.buffers
	l.admit = func() error { return s.admit(p.Node, "") }
	l.done = func() {
		s.lanes.mu.Lock()
		defer s.lanes.mu.Unlock()
		delete(s.lanes.open, l)
	}
	s.lanes.mu.Lock()
	defer s.lanes.mu.Unlock()
	if s.lanes.closed {
		return errs.New(errs.Unavailable, "rpc.lane", string(s.cfg.Self), "the node is stopping")
	}
	if s.lanes.open == nil {
		s.lanes.open = map[*Lane]bool{}
	}
	s.lanes.open[l] = false
	s.lanes.running.Go(func() { s.lanes.run(l) })
	return nil
}

func (ls *lanes) run(l *Lane) {
	defer l.Close()
	name, err := l.Next()
	f := ls.services[string(name)]
	ls.mu.Lock()
	serve := err == nil && f != nil && !ls.closed
	if serve {
		ls.open[l] = true
	}
	ls.mu.Unlock()
	if serve {
		f(l)
	}
}

// close closes the lanes on which no service has begun, or all. No further lane is served.
func (ls *lanes) close(all bool) {
	ls.mu.Lock()
	ls.closed = true
	var end []*Lane
	for l, begun := range ls.open {
		if all || !begun {
			end = append(end, l)
		}
	}
	ls.mu.Unlock()
	for _, l := range end {
		l.Close()
	}
}

// stop waits until the services end, as Draining tells them to, and closes their lanes when ctx ends.
func (ls *lanes) stop(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { ls.close(true) })()
	ls.running.Wait()
}
