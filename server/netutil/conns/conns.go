// Package conns limits the number of connections of a listener, so that clients cannot use up the
// file descriptors that drives and other nodes need.
//
// At the limit, a new connection replaces another one: the one that has been idle for longest,
// because its client can open it again at any time. If none is idle, it replaces the slowest
// connection of the client with the most connections. If memory is bounded, an ordinary burst can
// reach the limit. A new connection then first waits for another one to end, because most of them
// only have to receive their 503.
package conns

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	starvedPause = 50 * time.Millisecond // before the next try when the process has no descriptor or memory for a connection
	starvedClose = 16                    // idle connections that are closed before that
	logEvery     = 10 * time.Second
	speedSpan    = 10 * time.Second // the speed of a connection is measured over at least this time

	idleMin  = 5 * time.Second  // a connection that has been idle for less is probably about to send a request
	roomWait = 10 * time.Second // how long the limit may be reached without a break before no connection is spared
	roomPoll = 5 * time.Millisecond
)

// Listener limits the connections of another one. Its owner must report which of them have requests, see Busy.
type Listener struct {
	net.Listener
	max    int
	name   string // in the log
	logger *slog.Logger
	n      atomic.Int64
	bufs   sync.Pool // *[]byte of heldMax, for held data
	end    drainState
	memory *Memory // may be nil

	fullSince time.Time   // since when no new connection has found room without displacing a recent one; only for Accept
	waiting   atomic.Bool // see Waiting

	mu struct {
		sync.Mutex
		open   map[*conn]struct{}
		hosts  map[netip.Prefix]*host
		logged time.Time
		closed int // since then
	}

	largeBufs sync.Pool // like bufs, for Collect
}

// host is a client as the network identifies it: an IPv4 address or an IPv6 network of 64 bits. Guarded by Listener.mu.
type host struct{ n int }

// Limit returns a Listener with at most max connections.
func Limit(l net.Listener, max int, name string, logger *slog.Logger) *Listener {
	out := &Listener{Listener: l, max: max, name: name, logger: logger}
	out.mu.open, out.mu.hosts = map[*conn]struct{}{}, map[netip.Prefix]*host{}
	return out
}

// conn is a connection that is counted.
type conn struct {
	net.Conn
	l      *Listener
	from   netip.Prefix
	host   *host
	moved  atomic.Int64 // bytes, both ways
	idle   atomic.Int64 // since when no request has been in progress, unix ns; 0: one is
	silent atomic.Bool  // no request has come yet
	once   sync.Once
	memory *connMemory // may be nil

	writing sync.Mutex // TLS also writes from the goroutine that reads
	held    *[]byte    // data that waits for Release; nil: none
	due     int        // data waits only until this many more bytes are written

	// Guarded by Listener.mu: the bytes that had been moved at a certain time, and the speed until then, in bytes per
	// second.
	marked   int64
	markedAt time.Time
	speed    float64
}

func (c *conn) Read(p []byte) (n int, err error) {
	if c.memory != nil {
		n, err = c.memory.read(p, c.idle.Load() != 0)
	} else {
		n, err = c.Conn.Read(p)
	}
	c.moved.Add(int64(n))
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.held == nil {
		n, err := c.Conn.Write(p)
		c.moved.Add(int64(n))
		return n, err
	}
	if c.due -= len(p); c.due > 0 && len(*c.held)+len(p) <= cap(*c.held) {
		*c.held = append(*c.held, p...)
		return len(p), nil
	}
	before := len(*c.held)
	both := net.Buffers{*c.held, p}
	n, err := both.WriteTo(c.Conn)
	*c.held = (*c.held)[:0]
	c.moved.Add(n)
	return max(0, int(n)-before), err
}

// heldMax is how much data Hold collects. It is more than net/http collects (4 KiB), so that this data reaches the
// system in one call with the rest.
const heldMax = 8 << 10

// collectedMax is how much data Collect collects: eight records of TLS.
const collectedMax = 8 * (16<<10 + 64)

// Hold makes written data wait for more, until Release.
func (c *conn) Hold() { c.hold(heldMax, math.MaxInt) }

// Collect is Hold for large amounts. It sends everything with the write that completes n bytes, so that Release need not
// wait for the client.
func (c *conn) Collect(n int) { c.hold(collectedMax, n) }

func (c *conn) hold(size, due int) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.held != nil {
		return
	}
	b, _ := c.l.pool(size).Get().(*[]byte)
	if b == nil {
		b = new([]byte)
		*b = make([]byte, 0, size)
	}
	c.held, c.due = b, due
}

// pool returns the unused buffers of a size.
func (l *Listener) pool(size int) *sync.Pool {
	if size == collectedMax {
		return &l.largeBufs
	}
	return &l.bufs
}

// Release writes the data that Hold or Collect has kept back. It returns the error of the connection.
func (c *conn) Release() (err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	b := c.held
	if b == nil {
		return nil
	}
	c.held = nil
	if len(*b) > 0 {
		var n int
		n, err = c.Conn.Write(*b)
		c.moved.Add(int64(n))
	}
	*b = (*b)[:0]
	c.l.pool(cap(*b)).Put(b)
	return err
}

// CloseWrite is called by net/http before it closes the connection, so that the last response arrives.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

func (c *conn) Close() error {
	c.once.Do(func() {
		c.markUsed()
		c.l.drop(c)
		if c.memory != nil {
			c.memory.close()
		}
	})
	return c.Conn.Close()
}

// Accept waits for the next connection. It does not return an error if the process has no descriptors or memory left,
// because that is temporary.
func (l *Listener) Accept() (net.Conn, error) {
	for waited := false; ; {
		raw, err := l.Listener.Accept()
		if err == nil {
			l.awaitRoom()
			c := l.add(raw)
			if victim := l.excess(c); victim != nil {
				victim.Close()
			}
			return c, nil
		}
		if !starved(err) {
			if err = l.acceptLast(err, waited); err != nil {
				return nil, err
			}
			waited = true
			continue
		}
		for range starvedClose {
			c := l.longestIdle()
			if c == nil {
				break
			}
			c.Close()
		}
		l.say("cannot accept connections, closing idle ones", "err", err)
		time.Sleep(starvedPause)
	}
}

// starved reports whether an error concerns the process or the machine, and not the listener.
func starved(err error) bool {
	for _, e := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// Busy records whether a request is in progress on a connection that Accept returned, or on TLS over one.
func (l *Listener) Busy(c net.Conn, busy bool) {
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	mine, ok := c.(*conn)
	if !ok {
		return
	}
	mine.markUsed()
	if mine.memory != nil {
		mine.memory.endHead()
	}
	if busy {
		mine.idle.Store(0)
	} else {
		mine.idle.Store(time.Now().UnixNano())
	}
}

// Dense reports whether more than three quarters of the maximum number of connections are open.
func (l *Listener) Dense() bool { return l.n.Load() > int64(l.max)*3/4 }

func (l *Listener) add(raw net.Conn) *conn {
	now := time.Now()
	c := &conn{Conn: raw, l: l, from: clientOf(raw), markedAt: now, speed: math.Inf(1), memory: l.memory.open(raw)}
	c.idle.Store(now.UnixNano())
	if l.memory != nil && l.Dense() { // or idle connections in the backlog would each hold up the others for idleMin
		c.idle.Add(-int64(silentFor(raw)))
	}
	c.silent.Store(true)
	l.end.silent.Add(1)
	l.n.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.host = l.mu.hosts[c.from]; c.host == nil {
		c.host = &host{}
		l.mu.hosts[c.from] = c.host
	}
	c.host.n++
	l.mu.open[c] = struct{}{}
	return c
}

func (l *Listener) drop(c *conn) {
	l.n.Add(-1)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.open, c)
	if c.host.n--; c.host.n == 0 {
		delete(l.mu.hosts, c.from)
	}
}

func clientOf(c net.Conn) netip.Prefix {
	var a netip.Addr
	if t, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		a = t.AddrPort().Addr().Unmap().WithZone("")
	}
	bits := 64
	if a.Is4() {
		bits = 32
	}
	p, _ := a.Prefix(bits) // the zero prefix if there is no address
	return p
}

// awaitRoom waits until a new connection fits, or can replace one that is really idle. Further clients wait in the
// system's backlog meanwhile. If that does not happen for roomWait, it stops waiting until it has happened again, so that
// a client that holds all connections cannot slow down the others.
func (l *Listener) awaitRoom() {
	if l.memory == nil {
		return
	}
	defer l.waiting.Store(false)
	for l.n.Load() >= int64(l.max) && l.end.until.Load() == 0 && !l.end.closed.Load() {
		now := time.Now()
		if c := l.longestIdle(); c != nil && c.idleFor(now) >= idleMin {
			break
		}
		if l.fullSince.IsZero() {
			l.fullSince = now
		}
		if now.Sub(l.fullSince) >= roomWait {
			return
		}
		l.waiting.Store(true)
		time.Sleep(roomPoll)
	}
	l.fullSince = time.Time{}
}

// Waiting reports whether a new connection waits for room. The server should then end connections with their responses,
// which no client takes for a failure.
func (l *Listener) Waiting() bool { return l.waiting.Load() }

// idleFor returns for how long no request has been in progress.
func (c *conn) idleFor(now time.Time) time.Duration {
	if since := c.idle.Load(); since != 0 {
		return now.Sub(time.Unix(0, since))
	}
	return 0
}

// excess returns the connection that must be closed for c, or nil.
func (l *Listener) excess(c *conn) *conn {
	if l.n.Load() <= int64(l.max) {
		return nil
	}
	victim := l.longestIdle(c)
	if victim == nil {
		victim = l.slowest()
		l.say("connection limit reached, closing the slowest connections of the client with the most", "connections", l.max, "client", victim.from)
	}
	return victim
}

// longestIdle returns the connection that has had no request for the longest time, except the given ones, or nil if all
// have one.
func (l *Listener) longestIdle(but ...*conn) (found *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var since int64
next:
	for c := range l.mu.open {
		at := c.idle.Load()
		if at == 0 || found != nil && at >= since {
			continue
		}
		for _, b := range but {
			if c == b {
				continue next
			}
		}
		found, since = c, at
	}
	return found
}

// slowest returns the connection with the least recent traffic among those of the client with the most connections.
// There is at least one.
func (l *Listener) slowest() (found *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for c := range l.mu.open {
		if took := now.Sub(c.markedAt); took >= speedSpan {
			moved := c.moved.Load()
			c.speed = float64(moved-c.marked) / took.Seconds()
			c.marked, c.markedAt = moved, now
		}
		if found == nil || c.host.n > found.host.n || c.host.n == found.host.n && c.speed < found.speed {
			found = c
		}
	}
	return found
}

// say logs a line from time to time: one line for each connection would make a flood worse.
func (l *Listener) say(what string, args ...any) {
	l.mu.Lock()
	now := time.Now()
	l.mu.closed++
	times, quiet := l.mu.closed, now.Sub(l.mu.logged) < logEvery
	if !quiet {
		l.mu.logged, l.mu.closed = now, 0
	}
	l.mu.Unlock()
	if !quiet {
		l.logger.Warn(what, append([]any{"listener", l.name, "times", times}, args...)...)
	}
}
