package core

import (
	"context"

	"cairn/cluster/meta/balancer"
	"cairn/cluster/meta/splitter"
	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

// meteredHost counts the commands that the leaders in this process commit.
type meteredHost struct {
	*multiraft.Host
	meter *balancer.Meter
}

func (h meteredHost) Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error) {
	res, err := h.Host.Propose(ctx, g, data)
	if err == nil {
		h.meter.Wrote(g, data)
	}
	return res, err
}

// metered returns the metadata plane for the commands of gateways and workers.
func (c *Core) metered() meteredHost { return meteredHost{c.Groups, &c.meter} }

// makeRangeWorkers creates the workers that change ranges because of their size and their load.
func (c *Core) makeRangeWorkers(tune *Tuning) {
	tune.Splits.Host, tune.Splits.Meta, tune.Splits.Topology, tune.Splits.Logger = c.Groups, c.Meta, c.Controller.Topology, c.env.Logger
	c.Splits = splitter.New(tune.Splits)
	cfg := tune.Load
	cfg.Self, cfg.Meter, cfg.Host, cfg.Ranges, cfg.Placer, cfg.Logger = c.nodeID(), &c.meter, c.Groups, c.Splits, c.Controller, c.env.Logger
	if c.node != nil {
		cfg.Peer, cfg.RoundTrip = c.node.loadClient, c.node.client.RoundTrip
	}
	c.balancer = balancer.New(cfg)
}

// chooseLeader implements controller.Cluster.ChooseLeader. The controller starts before the balancer exists.
func (c *Core) chooseLeader(g topology.GroupID, term uint64, home topology.NodeID) topology.NodeID {
	if !c.made.Load() {
		return c.nodeID()
	}
	return c.balancer.ChooseLeader(g, term, home)
}

// loadClient returns the service with which another node reports its load.
func (n *node) loadClient(id topology.NodeID) (nodepb.LoadClient, error) {
	conn, err := n.client.Conn(id, rpc.Meta)
	if err != nil {
		return nil, err
	}
	return nodepb.NewLoadClient(conn), nil
}
