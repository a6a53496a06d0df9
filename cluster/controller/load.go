package controller

import (
	"context"

	"cairn/cluster"
	"cairn/storage/placement"
)

// Load asks the drives what they hold. The result lacks those that are down or do not respond.
func (c *Controller) Load(ctx context.Context, t *cluster.Topology) placement.Load {
	spaces := c.Spaces()
	if spaces == nil {
		return placement.Load{}
	}
	return c.load(ctx, t, *spaces)
}
