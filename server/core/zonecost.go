package core

import (
	"context"

	"cairn/server/status/overview"
)

// ZoneCost returns what the automatic level costs in the store's zones, or "" if it costs little. known is false until
// all drives of this node are recorded, which a joining node does after its start, and all drives have reported their size.
func (c *Core) ZoneCost(ctx context.Context) (cost string, known bool) {
	t, spaces := c.Controller.Topology(), c.Controller.Spaces()
	recorded := 0
	for _, d := range t.Drives {
		if d.Node == c.nodeID() {
			recorded++
		}
	}
	switch {
	case recorded < max(1, len(c.cfg.Drives)) || spaces == nil:
		return "", false
	case len(t.Zones()) < 2:
		return "", true
	}
	s := c.Status(ctx)
	cost, err := overview.ZoneCost(c.Controller.WithHardware(t), &s, *spaces)
	return cost, err == nil
}
