package ratelimit

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

const (
	callTimeout = 500 * time.Millisecond // requests wait for the call
	avoidFor    = 10 * time.Second       // after a failed call; by then, a dead node is recorded as down
)

// coordinators finds the coordinator of a limit, and reserves tokens there.
type coordinators struct {
	Cluster

	mu     sync.Mutex
	failed map[topology.NodeID]time.Time
}

// reserve returns how long this node must wait before it uses a batch. It cannot fail: the last resort is this node.
func (c *coordinators) reserve(ctx context.Context, name string, cost time.Duration) time.Duration {
	for began := time.Now(); ; {
		nodes := c.candidates()
		if time.Since(began) >= 2*callTimeout { // this node is probably cut off, and requests must not wait for all others
			nodes = nodes[:1]
		}
		node := choose(nodes, name)
		if node == c.Self {
			return c.Ledger.reserve(name, cost)
		}
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout) // other requests need the batch, too
		resp, err := c.Reserve(call, node, &nodepb.ReserveRequest{Limit: name, CostNs: int64(cost)})
		cancel()
		if err == nil {
			return time.Duration(resp.WaitNs)
		}
		c.mu.Lock()
		c.failed[node] = time.Now()
		c.mu.Unlock()
	}
}

// candidates returns this node, followed by the active nodes that have not failed lately.
func (c *coordinators) candidates() []topology.NodeID {
	all := c.Topology().Nodes
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.failed, func(_ topology.NodeID, at time.Time) bool { return time.Since(at) > avoidFor })
	nodes := []topology.NodeID{c.Self}
	for id, n := range all {
		if id != c.Self && n.State == topology.NodeActive && c.failed[id].IsZero() {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// choose returns the coordinator of a limit. All releases must choose the same one.
func choose(nodes []topology.NodeID, name string) (best topology.NodeID) {
	var highest uint64
	for _, id := range nodes {
		sum := sha256.Sum256([]byte(name + "\x00" + string(id)))
		if score := binary.BigEndian.Uint64(sum[:]); score >= highest {
			best, highest = id, score
		}
	}
	return best
}
