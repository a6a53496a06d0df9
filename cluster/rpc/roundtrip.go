package rpc

import (
	"context"
	"math"
	"time"

	"cairn/cluster"
	"cairn/proto/nodepb"
)

const (
	probeEvery = 2 * time.Second // at most, and only while RoundTrip is called
	probePings = 3               // the fastest counts: queues and busy processors only add time
)

// RoundTrip returns the round-trip time to a node, and false if none was measured yet. It never blocks. If the last
// measurement is older than two seconds, it starts another one for later calls.
func (c *Client) RoundTrip(node cluster.NodeID) (time.Duration, bool) {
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
			rtt = max(rtt, other.rtt.Load())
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
	if best != math.MaxInt64 {
		co.rtt.Store(int64(best))
	}
}
