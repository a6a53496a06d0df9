// Package ratelimit enforces limits of requests and bytes per second across all nodes.
//
// Each limit has one token bucket, in the memory of the node that coordinates it. A node that needs tokens reserves a
// batch there, and learns when it may use it. It reserves the next batch only when it has used the last. So:
//
//   - No token is issued twice or expires, however small the limit is and wherever the load moves. Shares that follow
//     reported demand would lag behind moving load, and could not divide one request per second.
//   - Busy nodes take turns, and a node with little demand gets all that it needs.
//   - A limit causes at most five calls per second for each node, and an unused limit costs nothing.
//
// The coordinator is chosen by rendezvous hashing among the nodes that respond. Nothing is stored: a new coordinator
// begins with a full bucket. Each side of a partition has its own coordinator, but only the side with a quorum can
// serve requests. Nodes exchange only durations, so their clocks do not matter.
package ratelimit

import (
	"context"
	"maps"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/s3api/rules/limit"
	"cairn/storage/topology"
)

// Metrics counts what limits do to requests.
type Metrics interface {
	RateLimitRejected(limit.Key)
	RateLimitDelayed(limit.Key, time.Duration)
}

// Cluster is a node's view of the other nodes.
type Cluster struct {
	Self     topology.NodeID
	Topology func() *topology.Topology
	Ledger   *Ledger // of this node
	// Reserve calls the Ledger of another node.
	Reserve func(context.Context, topology.NodeID, *nodepb.ReserveRequest) (*nodepb.ReserveResponse, error)
}

// Limiter contains the meters of one node. It is safe for concurrent use.
type Limiter struct {
	coordinators coordinators
	metrics      Metrics

	mu     sync.RWMutex
	meters map[limit.Key]*meter
	swept  time.Time
}

// idleMax is how long the state of an unused limit is kept at least.
const idleMax = time.Minute

// New returns a Limiter.
func New(c Cluster, m Metrics) *Limiter {
	return &Limiter{
		coordinators: coordinators{Cluster: c, failed: map[topology.NodeID]time.Time{}},
		metrics:      m, meters: map[limit.Key]*meter{},
	}
}

// Meter returns the meter of a limit. rate must be positive, and from now on also applies to running transfers.
func (l *Limiter) Meter(key limit.Key, rate int64) limit.Meter {
	l.mu.RLock()
	m := l.meters[key]
	l.mu.RUnlock()
	if m == nil {
		m = l.add(key)
	}
	if m.rate.Load() != rate {
		m.setRate(rate)
	}
	return m
}

func (l *Limiter) add(key limit.Key) *meter {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.swept) > idleMax {
		// A transfer may still have a removed meter. That is harmless, because it reserves at the same coordinator.
		maps.DeleteFunc(l.meters, func(_ limit.Key, m *meter) bool { return m.idle() })
		l.swept = time.Now()
	}
	if l.meters[key] == nil {
		l.meters[key] = newMeter(l, key)
	}
	return l.meters[key]
}
