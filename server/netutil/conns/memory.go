package conns

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	receiveBytesMin = 128 << 10 // the receive buffer with which Linux begins; part of the cost of each request
	receiveStep     = 64 << 10  // bytes that are read between two checks of the receive buffer

	shortHeadBytes = 20 << 10 // more than a TLS record; part of the cost of each connection
	longHeadsMax   = 32       // connections that receive a longer request line and headers at the same time
)

// Memory bounds what connections hold where no request counts it: in the kernel, which charges its buffers to the
// container, and in net/http before a request is complete. Listeners and dialers can share one. nil leaves the
// system's defaults.
type Memory struct {
	unsentBytes int
	growthMax   int64
	growth      atomic.Int64 // of all receive buffers, beyond receiveBytesMin

	mu        sync.Mutex
	longHeads []*connMemory // the oldest first
}

// NewMemory returns a Memory. Each connection queues about unsentBytes that it cannot send yet. The data in flight is
// not limited, so that long links stay fast. The kernel may grow all receive buffers by growthBytes together.
func NewMemory(unsentBytes int, growthBytes int64) *Memory {
	return &Memory{unsentBytes: unsentBytes, growthMax: growthBytes}
}

// Within makes the connections of l use m, and returns l. Call it before the first Accept.
func (l *Listener) Within(m *Memory) *Listener {
	l.memory = m
	return l
}

// connMemory is the part of a Memory that one connection has. Reads may run concurrently with the other methods.
type connMemory struct {
	of     *Memory
	conn   net.Conn
	dialed bool // its pool may use it for hours

	unchecked int          // bytes read since the last check; only for the reader
	fixed     bool         // the receive buffer no longer grows; only for the reader
	crowded   bool         // that is only because of other connections; only for the reader
	growth    atomic.Int64 // its part of Memory.growth; negative after close
	head      atomic.Int64 // bytes read since the last request
	longHead  atomic.Bool  // it may be in Memory.longHeads
}

func (m *Memory) open(c net.Conn) *connMemory {
	if m == nil {
		return nil
	}
	limitUnsent(c, m.unsentBytes)
	return &connMemory{of: m, conn: c}
}

// read is Read of the connection. idle means that no request is in progress, so that the bytes belong to a head.
func (c *connMemory) read(p []byte, idle bool) (int, error) {
	n, err := c.conn.Read(p)
	if idle && c.head.Add(int64(n)) > shortHeadBytes && !c.longHead.Swap(true) {
		c.beginLongHead()
	}
	if c.unchecked += n; c.unchecked < receiveStep {
		return n, err
	}
	c.unchecked = 0
	if !c.fixed {
		c.chargeGrowth()
	} else if c.dialed && c.crowded && c.of.growth.Load() <= c.of.growthMax/2 { // one burst must not slow down its later transfers
		c.fixed, c.crowded = !lockReceiveBuffer(c.conn, false), false
	}
	return n, err
}

// beginLongHead disconnects the client that has been sending a long head for longest, if there are too many. Ordinary
// clients need only a moment for theirs.
func (c *connMemory) beginLongHead() {
	m := c.of
	var oldest *connMemory
	m.mu.Lock()
	if len(m.longHeads) == longHeadsMax {
		oldest = m.longHeads[0]
		m.longHeads = slices.Delete(m.longHeads, 0, 1)
	}
	m.longHeads = append(m.longHeads, c)
	m.mu.Unlock()
	if oldest != nil {
		oldest.conn.Close() // its read fails, and then its server closes the rest
	}
}

// endHead is called when a request begins or ends.
func (c *connMemory) endHead() {
	c.head.Store(0)
	if !c.longHead.Swap(false) {
		return
	}
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.longHeads = slices.DeleteFunc(c.of.longHeads, func(other *connMemory) bool { return other == c })
}

// chargeGrowth counts what the kernel has added to the receive buffer, which fills whenever an upload has to wait. If
// that exceeds the budget, or a quarter of it for one connection, the buffer stays at the size that was granted.
func (c *connMemory) chargeGrowth() {
	had := c.growth.Load()
	want := int64(receiveBufferBytes(c.conn)) - receiveBytesMin
	if had < 0 || want <= had {
		return
	}
	total := c.of.growth.Add(want - had)
	if total <= c.of.growthMax && want <= c.of.growthMax/4 && c.growth.CompareAndSwap(had, want) {
		// The next step may double it, and fixReceiveBuffer may then leave much less than it has now.
		c.fixed = c.dialed && want > c.of.growthMax/8 && lockReceiveBuffer(c.conn, true)
		return
	}
	c.of.growth.Add(had - want)
	c.fixed, c.crowded = true, total-want+had > c.of.growthMax/2
	fixReceiveBuffer(c.conn, int(receiveBytesMin+had))
}

// close must be called once.
func (c *connMemory) close() {
	c.endHead()
	c.of.growth.Add(-c.growth.Swap(-1))
}
