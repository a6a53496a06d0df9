package core

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/nodepb"
	"cairn/server/monitoring/livetrace"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Trace sends the matching requests of all nodes until ctx ends or send fails.
func (c *Core) Trace(ctx context.Context, filter status.TraceFilter, send func(status.TraceEvent) error) error {
	if err := c.checkNodeFilter(filter.Node); err != nil {
		return err
	}
	if filter.Bucket != "" && c.lacksBucket(ctx, filter.Bucket) {
		note := fmt.Sprintf("bucket %.80q does not exist; requests for that name are still shown", filter.Bucket)
		if err := send(status.TraceEvent{Note: note}); err != nil {
			return err
		}
	}
	all := livetrace.Cluster{Nodes: c.nodeNames, Watch: func(ctx context.Context, node string, send livetrace.Send) error {
		if node == string(c.nodeID()) {
			return c.Tracer.Watch(ctx, filter, send)
		}
		return c.node.trace(ctx, node, filter, send)
	}}
	if filter.Node != "" {
		all.Nodes = func() []string { return []string{filter.Node} }
	}
	return all.Merge(ctx, send)
}

// lacksBucket reports whether a bucket certainly does not exist. It gives up early: a trace must work in an outage.
func (c *Core) lacksBucket(ctx context.Context, name string) bool {
	if c.Controller.NotReady() != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err := c.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		_, err := r.BucketByName(name)
		return err
	})
	return errs.Is(err, errs.NoSuchBucket)
}

func (n *node) trace(ctx context.Context, peer string, filter status.TraceFilter, send livetrace.Send) error {
	client, err := n.bulkStatusClient(peer)
	if err != nil {
		return err
	}
	request, err := json.Marshal(filter)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.Trace(ctx, &nodepb.TraceRequest{Json: request})
	if err != nil {
		return peerError(err)
	}
	for {
		batch, err := stream.Recv()
		if err != nil {
			return peerError(err)
		}
		var events []status.TraceEvent
		if err := json.Unmarshal(batch.Json, &events); err != nil {
			return err
		}
		if err := send(events); err != nil {
			return err
		}
	}
}

// Trace implements nodepb.StatusServer.
func (s lookServer) Trace(req *nodepb.TraceRequest, stream nodepb.Status_TraceServer) error {
	var filter status.TraceFilter
	if err := json.Unmarshal(req.Json, &filter); err != nil {
		return err
	}
	ctx, cancel := s.c.node.untilDraining(stream.Context())
	defer cancel()
	err := s.c.Tracer.Watch(ctx, filter, func(events []status.TraceEvent) error {
		b, err := json.Marshal(events)
		if err != nil {
			return err
		}
		return stream.Send(&nodepb.TraceBatch{Json: b})
	})
	if ctx.Err() != nil {
		return errs.New(errs.Unavailable, "", "", "the node is stopping")
	}
	return err
}
