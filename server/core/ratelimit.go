package core

import (
	"context"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/server/limits/ratelimit"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// NewRateLimiter returns a limiter that shares its limits with the other nodes.
func (c *Core) NewRateLimiter(m ratelimit.Metrics) *ratelimit.Limiter {
	return ratelimit.New(ratelimit.Cluster{Self: c.nodeID(), Topology: c.Controller.Topology, Ledger: &c.rateLedger, Reserve: c.reserveAt}, m)
}

func (c *Core) reserveAt(ctx context.Context, id topology.NodeID, req *nodepb.ReserveRequest) (*nodepb.ReserveResponse, error) {
	if c.node == nil {
		return nil, errs.New(errs.Unavailable, "rate limit", string(id), "this server is not part of a cluster")
	}
	conn, err := c.node.client.Conn(id, rpc.Meta)
	if err != nil {
		return nil, err
	}
	return nodepb.NewRateLimitsClient(conn).Reserve(ctx, req)
}
