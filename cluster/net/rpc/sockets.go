package rpc

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

// socketTable contains the open raw connections to each node, for Client.LinkTraffic.
type socketTable struct {
	mu    sync.Mutex
	nodes map[topology.NodeID]*peerSockets
}

type peerSockets struct {
	open    []*socket
	address string // of the newest connection
	unread  topology.LinkTraffic
	fastest time.Duration // of all round trips; 0 before the first

	beyond      time.Duration // see withoutLoad
	knowsBeyond bool
}

type socket struct {
	conn    net.Conn
	counted topology.LinkTraffic
}

// TrafficCounter is a connection that counts by itself, such as one of package netsim.
type TrafficCounter interface {
	Traffic() (totals topology.LinkTraffic, open bool)
}

// socketTraffic returns the totals of a raw connection. ok is false if it is closed, or if the system does not count.
func socketTraffic(conn net.Conn) (t topology.LinkTraffic, ok bool) {
	if counter, ok := conn.(TrafficCounter); ok {
		return counter.Traffic()
	}
	return kernelTraffic(conn)
}

func (st *socketTable) add(node topology.NodeID, addr string, conn net.Conn) {
	st.mu.Lock()
	defer st.mu.Unlock()
	p := st.updateLocked(node)
	p.open, p.address = append(p.open, &socket{conn: conn}), addr
}

func (st *socketTable) peerLocked(node topology.NodeID) *peerSockets {
	if st.nodes == nil {
		st.nodes = map[topology.NodeID]*peerSockets{}
	}
	if st.nodes[node] == nil {
		st.nodes[node] = &peerSockets{}
	}
	return st.nodes[node]
}

// updateLocked reads the counters of a node's connections, with a system call for each, and forgets the closed ones.
func (st *socketTable) updateLocked(node topology.NodeID) *peerSockets {
	p := st.peerLocked(node)
	p.open = slices.DeleteFunc(p.open, func(s *socket) bool {
		now, ok := socketTraffic(s.conn)
		if ok {
			p.unread.Bytes += now.Bytes - s.counted.Bytes
			p.unread.Retransmits += max(0, now.Retransmits-s.counted.Retransmits) // the kernel's counter wraps
			p.unread.Duplicates += max(0, now.Duplicates-s.counted.Duplicates)
			s.counted = now
		}
		return !ok
	})
	return p
}

// LinkTraffic returns the traffic with a node since the last call, without probes. Only Linux counts bytes and packets.
func (c *Client) LinkTraffic(node topology.NodeID) (t topology.LinkTraffic) {
	c.sockets.mu.Lock()
	p := c.sockets.updateLocked(node)
	t, p.unread = p.unread, topology.LinkTraffic{}
	c.sockets.mu.Unlock()
	t.Broken = t.Broken || slices.ContainsFunc(c.all(node), func(co *conn) bool { return co.failed.Load() })
	return t
}

// noteFailure makes the next LinkTraffic report a broken connection, even if another one has replaced it.
func (st *socketTable) noteFailure(node topology.NodeID) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.peerLocked(node).unread.Broken = true
}

// noteInterruption is noteFailure for a connection that was open.
func (st *socketTable) noteInterruption(node topology.NodeID) {
	st.mu.Lock()
	defer st.mu.Unlock()
	unread := &st.peerLocked(node).unread
	unread.Broken, unread.Interrupted = true, true
}

// noteQueue makes the next LinkTraffic report a full link.
func (st *socketTable) noteQueue(node topology.NodeID) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.peerLocked(node).unread.Queued = true
}

// noteRoundTrip returns by how much a round trip to a node has exceeded the fastest one.
func (st *socketTable) noteRoundTrip(node topology.NodeID, took time.Duration) (excess time.Duration) {
	st.mu.Lock()
	defer st.mu.Unlock()
	p := st.peerLocked(node)
	if p.fastest == 0 || took < p.fastest {
		p.fastest = max(took, 1)
	}
	return took - p.fastest
}

// resetWatcher is the raw connection of a lane. It notes a reset, which the user of the lane may hide by resending.
type resetWatcher struct {
	net.Conn
	co *conn
}

func (w resetWatcher) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	w.co.noteReset(err)
	return n, err
}

func (w resetWatcher) Write(b []byte) (int, error) {
	n, err := w.Conn.Write(b)
	w.co.noteReset(err)
	return n, err
}

func (co *conn) noteReset(err error) {
	if errors.Is(err, syscall.ECONNRESET) {
		co.c.sockets.noteInterruption(co.key.node)
	}
}

// Ping sends a small message to a node, even across generations. LinkTraffic then shows whether an idle link still works.
func (c *Client) Ping(ctx context.Context, node topology.NodeID) error {
	conn, err := c.Conn(node, Meta)
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, methodPing, &nodepb.PingRequest{}, &nodepb.PingResponse{})
}

// lastAddress returns the one of addrs at which a node has last responded, or otherwise the first.
func (st *socketTable) lastAddress(node topology.NodeID, addrs []string) string {
	st.mu.Lock()
	defer st.mu.Unlock()
	if p := st.nodes[node]; p != nil && slices.Contains(addrs, p.address) {
		return p.address
	}
	return addrs[0]
}
