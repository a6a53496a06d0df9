package core

import (
	"context"
	"fmt"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/topology"
)

// PlanReplace describes the effect of replacing a drive with a new one in its directory; see Controller.PlanReplace.
func (c *Core) PlanReplace(ctx context.Context, node topology.NodeID, path string) (string, error) {
	text, err := c.Controller.PlanReplace(ctx, node, path)
	if err != nil {
		return "", err
	}
	if node == "" {
		node = c.nodeID()
	}
	t := c.Controller.Topology()
	for _, d := range c.driveStatus(t, c.looks(ctx, t), false) {
		if d.BytesLive == 0 || t.Drives[overview.DriveID(t, d.ID)].Node != node || d.Path != path && !strings.HasSuffix(path, "/"+d.Path) {
			continue
		}
		took := time.Duration(max(1, float64(d.BytesLive)/status.RepairRate) * float64(time.Second)).Round(time.Second)
		text += fmt.Sprintf("\nto write: %s, about %s at %s/s", status.Bytes(d.BytesLive), took, status.Bytes(status.RepairRate))
	}
	return text, nil
}
