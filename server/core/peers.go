package core

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// nodeNames returns the nodes of the store, sorted.
func (c *Core) nodeNames() []string {
	names := []string{string(c.nodeID())}
	for id, n := range c.Controller.Topology().Nodes {
		if c.node != nil && id != c.nodeID() && n.State != topology.NodeRemoved {
			names = append(names, string(id))
		}
	}
	slices.Sort(names)
	return names
}

func (c *Core) checkNodeFilter(name string) error {
	if name != "" && !slices.Contains(c.nodeNames(), name) {
		return errs.Newf(errs.NotFound, "", "", "the store has no node %q: 'cairn status' lists its nodes", errs.Clip(name))
	}
	return nil
}

// bulkStatusClient returns a client whose traffic does not delay that of the metadata.
func (n *node) bulkStatusClient(peer string) (nodepb.StatusClient, error) {
	conn, err := n.client.Conn(topology.NodeID(peer), rpc.Bulk)
	return nodepb.NewStatusClient(conn), peerError(err)
}

// peerError shortens the error of a failed connection, which lists every address that was tried.
func peerError(err error) error {
	if rpc.NotSent(err) {
		return errs.New(errs.Unavailable, "", "", "the node is unreachable")
	}
	if e, ok := errors.AsType[*errs.Error](err); ok && rpc.IsTransport(err) {
		return errors.New(cmp.Or(e.Detail, "the connection to the node failed"))
	}
	return err
}

// untilDraining returns a context that also ends when the node stops, so that a long call does not delay that.
func (n *node) untilDraining(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-n.server.Draining():
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
