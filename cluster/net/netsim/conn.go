package netsim

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"cairn/storage/topology"
)

// conn is a connection between two places. It has two ends. If it simulates rules for a real connection, the other end
// is used by the goroutines that copy data from and to the real one.
type conn struct {
	sim         *Sim
	there, back *half // from the dialling end, and to it
	dialled     *end
	accepted    *end
	onReset     func() // called once, after a reset
	state       struct {
		sync.Mutex
		closed int // ends closed
		reset  bool
		gone   bool // no longer known to the simulator
	}
}

// end is one end of a conn; a net.Conn.
type end struct {
	conn          *conn
	in, out       *half
	local, remote net.Addr
	read, write   *deadline
	closed        sync.Once
}

func (s *Sim) newConn(from, to Place, local, remote net.Addr) *conn {
	there, back, _ := s.ways(from, to)
	c := &conn{sim: s, there: newHalf(there, back), back: newHalf(back, there)}
	c.dialled = &end{conn: c, in: c.back, out: c.there, local: local, remote: remote, read: newDeadline(), write: newDeadline()}
	c.accepted = &end{conn: c, in: c.there, out: c.back, local: remote, remote: local, read: newDeadline(), write: newDeadline()}
	return c
}

// apply applies changed rules. The caller holds the simulator's lock.
func (c *conn) apply() {
	if c.there.link.now().partition || c.back.link.now().partition {
		c.reset(syscall.ECONNRESET)
		return
	}
	firewall := c.there.link.now().firewall
	c.there.apply(firewall)
	c.back.apply(firewall)
}

func (c *conn) isClosed() bool {
	c.state.Lock()
	defer c.state.Unlock()
	return c.state.closed > 0
}

// reset breaks the connection at both ends.
func (c *conn) reset(err error) {
	c.there.reset(err)
	c.back.reset(err)
	c.state.Lock()
	first := !c.state.reset
	c.state.reset = true
	c.state.Unlock()
	if first && c.onReset != nil {
		c.onReset()
	}
}

// forget is called when an end was closed. After the second end, the simulator forgets the connection.
func (c *conn) forget() {
	c.state.Lock()
	c.state.closed++
	last := c.state.closed == 2 && !c.state.gone
	c.state.gone = c.state.gone || last
	c.state.Unlock()
	if last {
		c.sim.remove(c)
	}
}

func (e *end) Read(p []byte) (int, error) {
	n, err := e.in.read(p, e.read)
	return n, e.wrap("read", err)
}

func (e *end) Write(p []byte) (int, error) {
	n, err := e.out.write(p, e.write)
	return n, e.wrap("write", err)
}

func (e *end) wrap(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: e.local, Addr: e.remote, Err: err}
}

// Close never waits. Data that was written still reaches the other end.
func (e *end) Close() error {
	err := net.ErrClosed
	e.closed.Do(func() {
		err = nil
		e.out.end(io.EOF)
		e.in.stop()
		e.conn.forget()
	})
	return e.wrap("close", err)
}

// Traffic returns what an operating system would count. ok is false once the connection is closed.
func (e *end) Traffic() (t topology.LinkTraffic, ok bool) {
	t, ok = e.out.traffic()
	in, _ := e.in.traffic()
	t.Bytes += in.Bytes
	return t, ok
}

// Unacknowledged returns the bytes that were written, and whose acknowledgment has not arrived.
func (e *end) Unacknowledged() int { return e.out.unacknowledged() }

// RoundTrip returns the latencies of both directions.
func (e *end) RoundTrip() time.Duration { return e.out.link.now().latency + e.in.link.now().latency }

func (e *end) LocalAddr() net.Addr  { return e.local }
func (e *end) RemoteAddr() net.Addr { return e.remote }

func (e *end) SetDeadline(t time.Time) error {
	e.read.set(t)
	e.write.set(t)
	return nil
}

func (e *end) SetReadDeadline(t time.Time) error  { e.read.set(t); return nil }
func (e *end) SetWriteDeadline(t time.Time) error { e.write.set(t); return nil }

// wrap applies the rules between the caller and a real connection.
func (s *Sim) wrap(raw net.Conn, from, to Place) net.Conn {
	c := s.newConn(from, to, raw.LocalAddr(), raw.RemoteAddr())
	c.onReset = func() {
		if tcp, ok := raw.(*net.TCPConn); ok {
			tcp.SetLinger(0) // so that the peer sees a reset, too
		}
		raw.Close()
	}
	s.add(c)
	var pumps sync.WaitGroup
	pumps.Go(func() { // data that the caller writes; ends with its Close
		_, err := io.CopyBuffer(onlyWriter{raw}, onlyReader{c.accepted}, make([]byte, segmentBytesMax))
		if err != nil {
			c.there.stop()
		}
		raw.Close()
	})
	pumps.Go(func() { // data that the caller will read
		_, err := io.CopyBuffer(onlyWriter{c.accepted}, onlyReader{raw}, make([]byte, segmentBytesMax))
		if err == nil {
			err = io.EOF
		}
		c.back.end(cause(err)) // the caller sees a reset, too, only after it has arrived
	})
	go func() {
		pumps.Wait()
		c.accepted.Close()
	}()
	return c.dialled
}

// cause returns the error that package net has wrapped.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	if sys, ok := errors.AsType[*os.SyscallError](err); ok {
		err = sys.Err
	}
	if errors.Is(err, net.ErrClosed) {
		err = syscall.ECONNRESET
	}
	return err
}

// Kill simulates the end of the process that has this end.
func (e *end) Kill() {
	e.out.end(syscall.ECONNRESET)
	e.in.stop()
}

// onlyReader and onlyWriter hide a connection's other methods, so that CopyBuffer copies.
type onlyReader struct{ io.Reader }
type onlyWriter struct{ io.Writer }
