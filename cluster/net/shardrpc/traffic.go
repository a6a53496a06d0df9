package shardrpc

import (
	"sync/atomic"

	"cairn/storage/topology"
)

// Traffic counts the payload bytes that a node has acknowledged to this one, or sent at its request, on lanes.
// rpc.Client.Traffic counts what uses gRPC.
type Traffic struct {
	Written, Read int64 // for clients
	Background    int64 // in both directions, for repair and other background work
}

// Traffic returns the payload exchanged with a node since the start.
func (c *Client) Traffic(node topology.NodeID) Traffic {
	p := c.peer(node)
	return Traffic{p.written.clients.Load(), p.read.clients.Load(), p.written.background.Load() + p.read.background.Load()}
}

// byteCounter counts payload by its purpose.
type byteCounter struct{ clients, background atomic.Int64 }

func (c *byteCounter) add(n int, background bool) {
	if background {
		c.background.Add(int64(n))
	} else {
		c.clients.Add(int64(n))
	}
}
