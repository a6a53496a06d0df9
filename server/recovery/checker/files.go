package checker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"cairn/server/recovery/verify"
	"cairn/server/status"
)

// checkFiles implements verify.Config.CheckFiles. The findings come from the nodes' reports, which 0.4.0 has too.
func (c *Checker) checkFiles(ctx context.Context) (result verify.FileCheck) {
	_, result.Unread = c.scrubNodes(ctx)
	reports := c.NodeReports(ctx, c.Controller.Topology())
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		result.Damaged = append(result.Damaged, reports[id].DamagedMetadata...)
		if why := reports[id].Keys; why != "" && id != c.Self { // later steps use the keys of this node
			result.Damaged = append(result.Damaged, status.Problem{Detail: fmt.Sprintf("node %s cannot read encrypted data (%s)", id, why)})
		}
		if why := reports[id].Lost; why != "" {
			result.Unread[id] = errors.New(why)
		}
	}
	return result
}
