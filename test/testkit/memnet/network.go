// Package memnet is a network in memory, for many nodes in one process. Its traffic follows the rules of a netsim.Sim.
// It works with testing/synctest if the Sim, the Network and all connections are created inside the bubble.
//
// Its tests are in cluster/net/netsim, where they also test the rules.
package memnet

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"

	"cairn/cluster/net/netsim"
)

// backlogMax is how many dialled connections can wait for an Accept.
const backlogMax = 128

// Network is a network in memory. Any HOST:PORT can be an address. It is safe for concurrent use.
type Network struct {
	sim *netsim.Sim
	mu  struct {
		sync.Mutex
		listeners map[string]*listener
		port      int
		conns     map[*netsim.Pipe][2]*Host // dialling and accepting host
	}
}

// New returns a network whose traffic follows the simulator's rules.
func New(sim *netsim.Sim) *Network {
	n := &Network{sim: sim}
	n.mu.listeners = map[string]*listener{}
	n.mu.conns = map[*netsim.Pipe][2]*Host{}
	n.mu.port = 40000
	return n
}

// Host is one incarnation of a node in the network, from its start to its Kill.
type Host struct {
	net   *Network
	place netsim.Place
	dead  bool // protected by net.mu
}

// Host returns the network for the node at a place. A killed node that starts again needs a new one.
func (n *Network) Host(p netsim.Place) *Host { return &Host{net: n, place: p} }

// Listen listens at an address. Port 0 selects a free port. Only one listener at a time can use an address.
func (h *Host) Listen(addr string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == "0" {
		n.mu.port++
		addr = net.JoinHostPort(host, strconv.Itoa(n.mu.port))
	}
	if h.dead {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: netsim.Addr(addr), Err: syscall.ENETDOWN}
	}
	if n.mu.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: netsim.Addr(addr), Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	l := &listener{host: h, addr: addr, backlog: make(chan *netsim.Pipe, backlogMax), done: make(chan struct{})}
	n.mu.listeners[addr] = l
	return l, nil
}

// Dial connects to a listener, subject to the rules. The connection is refused if there is no listener. In a black
// hole, Dial waits for ctx.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n := h.net
	fail := func(err error) error {
		return &net.OpError{Op: "dial", Net: "tcp", Addr: netsim.Addr(addr), Err: err}
	}
	if err := ctx.Err(); err != nil {
		return nil, fail(err)
	}
	l := n.listener(addr)
	if l != nil {
		if err := n.sim.Reach(ctx, h.place, l.host.place, addr); err != nil {
			return nil, err
		}
		l = n.listener(addr)
	}
	if l == nil {
		return nil, fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	c, err := n.connect(h, l, netsim.Addr(addr))
	if err != nil {
		return nil, fail(err)
	}
	c.Start()
	return c.Dialled(), nil
}

// connect creates a connection and adds it to the listener's backlog.
func (n *Network) connect(h *Host, l *listener, addr netsim.Addr) (*netsim.Pipe, error) {
	n.mu.Lock()
	n.mu.port++
	local := netsim.Addr(fmt.Sprintf("%s:%d", h.place.Node, n.mu.port))
	n.mu.Unlock()
	c := n.sim.NewPipe(h.place, l.host.place, local, addr)
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case h.dead:
		return nil, syscall.ENETDOWN
	case n.mu.listeners[l.addr] != l:
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	for old := range n.mu.conns {
		if old.Over() {
			delete(n.mu.conns, old)
		}
	}
	select {
	case l.backlog <- c:
	default: // full
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	n.mu.conns[c] = [2]*Host{h, l.host}
	return c, nil
}

func (n *Network) listener(addr string) *listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.listeners[addr]
}

// Kill simulates the sudden end of the node's process: its listeners are gone, its connections are reset as the
// operating system would do it, and it can neither listen nor dial again. (A machine that loses its power is a black
// hole, too.)
func (h *Host) Kill() {
	n := h.net
	n.mu.Lock()
	h.dead = true
	var ls []*listener
	for _, l := range n.mu.listeners {
		if l.host == h {
			ls = append(ls, l)
		}
	}
	var ends []netsim.End
	for c, hosts := range n.mu.conns {
		if hosts[0] == h {
			ends = append(ends, c.Dialled())
		}
		if hosts[1] == h {
			ends = append(ends, c.Accepted())
		}
	}
	n.mu.Unlock()
	for _, l := range ls {
		l.Close()
	}
	for _, e := range ends {
		e.Kill()
	}
}

// listener is a net.Listener of a Network.
type listener struct {
	host    *Host
	addr    string
	backlog chan *netsim.Pipe
	once    sync.Once
	done    chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, l.fail(net.ErrClosed)
	default:
	}
	select {
	case c := <-l.backlog:
		return c.Accepted(), nil
	case <-l.done:
		return nil, l.fail(net.ErrClosed)
	}
}

// Close also resets connections that were dialled and not accepted.
func (l *listener) Close() error {
	err := l.fail(net.ErrClosed)
	l.once.Do(func() {
		err = nil
		n := l.host.net
		n.mu.Lock()
		if n.mu.listeners[l.addr] == l {
			delete(n.mu.listeners, l.addr)
		}
		n.mu.Unlock()
		close(l.done)
		for {
			select {
			case c := <-l.backlog:
				c.Accepted().Kill()
				c.Accepted().Close()
			default:
				return
			}
		}
	})
	return err
}

func (l *listener) fail(err error) error {
	return &net.OpError{Op: "accept", Net: "tcp", Addr: netsim.Addr(l.addr), Err: err}
}

func (l *listener) Addr() net.Addr { return netsim.Addr(l.addr) }
