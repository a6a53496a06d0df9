package core

import (
	"context"
	"slices"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/topology"
)

func (c *Core) trafficHere(span time.Duration) *status.Traffic {
	if c.env.Traffic == nil {
		return nil
	}
	return c.env.Traffic(span)
}

// Traffic returns the recent traffic of the clients of all nodes. Each node keeps its own history, and steps begin at
// the same times on all nodes.
func (c *Core) Traffic(ctx context.Context, span time.Duration) status.Traffic {
	out := status.Traffic{StepSeconds: 60, Points: []status.TrafficPoint{}}
	if own := c.trafficHere(span); own != nil {
		out = *own
	}
	if c.node != nil {
		ctx, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
		defer cancel()
		c.addTraffic(ctx, span, &out)
	}
	for i := range out.Points {
		out.Points[i].Finish()
		out.Points[i].Took = nil
	}
	return out
}

func (c *Core) addTraffic(ctx context.Context, span time.Duration, out *status.Traffic) {
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	for id, n := range c.Controller.Topology().Nodes {
		if id == c.node.self || n.State == topology.NodeRemoved {
			continue
		}
		wg.Go(func() {
			l, err := c.node.lookAt(ctx, id, &nodepb.LookRequest{TrafficSeconds: uint32(span / time.Second)})
			mu.Lock()
			defer mu.Unlock()
			if err != nil || l.Traffic == nil || l.Traffic.StepSeconds != out.StepSeconds {
				out.Silent = append(out.Silent, string(id))
				return
			}
			for _, p := range l.Traffic.Points {
				if i := slices.IndexFunc(out.Points, func(o status.TrafficPoint) bool { return o.At.Equal(p.At) }); i >= 0 {
					out.Points[i].Add(&p)
				}
			}
		})
	}
	wg.Wait()
	slices.Sort(out.Silent)
}
