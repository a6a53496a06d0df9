package rpc

import (
	"context"
	"math"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

const (
	probeEvery = 2 * time.Second // at most, and only while RoundTrip is called
	probePings = 3               // the fastest counts: queues and busy processors only add time
)

// RoundTrip returns the round-trip time to a node without load, and false if none was measured yet. It never blocks. If the last
// measurement is older than two seconds, it starts another one for later calls.
func (c *Client) RoundTrip(node topology.NodeID) (time.Duration, bool) {
	co, err := c.conn(node, Raft) // the one on which no data waits
	if err != nil {
		return 0, false
	}
	if now, due := c.clock(), co.probeDue.Load(); now >= due && co.probeDue.CompareAndSwap(due, now+int64(probeEvery)) {
		go co.probe() // ends within probeEvery, or with the client
	}
	rtt := co.rtt.Load()
	if rtt == 0 {
		for _, other := range c.all(node) {
			if greeted := other.rtt.Load(); greeted > 0 && (rtt == 0 || greeted < rtt) {
				rtt = greeted
			}
		}
	}
	return time.Duration(rtt), rtt > 0
}

// probe measures the round-trip time.
func (co *conn) probe() {
	ctx, cancel := context.WithTimeout(co.c.ctx, probeEvery)
	defer cancel()
	best := time.Duration(math.MaxInt64)
	for range probePings {
		start := time.Now()
		if co.Invoke(ctx, methodPing, &nodepb.PingRequest{}, &nodepb.PingResponse{}) != nil {
			break
		}
		best = min(best, max(time.Since(start), 1))
	}
	if w := co.wire.Load(); w != nil && best != math.MaxInt64 {
		co.rtt.Store(int64(co.c.sockets.withoutLoad(co.key.node, sendQueueOf(w.Conn), best)))
	}
}

// withoutLoad removes from a ping or greeting the time that it has waited for busy processors. Under load, even the
// fastest of several takes tens of milliseconds, and a neighbor would pass for a distant node.
//
// The kernel's round trip does not include that wait, but it ends at a proxy. So the result is the kernel's, plus the
// least that any connection to the node has needed beyond it. queue is nil if the system does not show its round trip.
func (st *socketTable) withoutLoad(node topology.NodeID, queue SendQueue, took time.Duration) time.Duration {
	if queue == nil {
		return took
	}
	kernel := queue.RoundTrip()
	if kernel == 0 {
		return took
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	p := st.peerLocked(node)
	if beyond := max(0, took-kernel); !p.knowsBeyond || beyond < p.beyond {
		p.knowsBeyond, p.beyond = true, beyond
	}
	return min(took, kernel+p.beyond)
}
