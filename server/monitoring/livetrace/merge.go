package livetrace

import (
	"context"
	"slices"
	"sync"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// refreshEvery is the interval at which new and missing nodes are tried, and an empty event keeps proxies from closing
// the connection.
const refreshEvery = 2 * time.Second

// Cluster gives access to the hubs of a store.
type Cluster struct {
	Nodes func() []string                                         // the present ones
	Watch func(ctx context.Context, node string, send Send) error // see Hub.Watch
}

// Merge sends the events of all nodes until ctx ends or send fails. It includes nodes that join or return.
func (c Cluster) Merge(ctx context.Context, send func(status.TraceEvent) error) error {
	var followers sync.WaitGroup
	defer followers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches, followed := make(chan []status.TraceEvent), map[string]bool{}
	followNew := func() {
		for _, node := range c.Nodes() {
			if !followed[node] {
				followed[node] = true
				followers.Go(func() { c.follow(ctx, node, batches) })
			}
		}
	}
	followNew()
	refresh := time.NewTicker(refreshEvery)
	defer refresh.Stop()
	for {
		var batch []status.TraceEvent
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case batch = <-batches:
		case <-refresh.C:
			followNew()
			batch = []status.TraceEvent{{}}
		}
		for _, e := range batch {
			if err := send(e); err != nil {
				return err
			}
		}
	}
}

// follow passes on the events of one node, and reports each interruption once.
func (c Cluster) follow(ctx context.Context, node string, batches chan<- []status.TraceEvent) {
	reported := false
	send := func(batch []status.TraceEvent) error {
		for i := range batch {
			batch[i].Node, reported = node, batch[i].Missing != ""
		}
		select {
		case batches <- batch:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for again := true; again; again = retry.Sleep(ctx, refreshEvery) {
		if !slices.Contains(c.Nodes(), node) {
			continue
		}
		if err := c.Watch(ctx, node, send); !reported && ctx.Err() == nil {
			_ = send([]status.TraceEvent{{Missing: errs.Message(err)}}) // fails only when ctx has ended
		}
	}
}
