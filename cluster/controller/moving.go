package controller

import (
	"context"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage/errs"
	"cairn/storage/placement"
)

// PauseMoves ends, or begins again, all moving of data that has its redundancy where it is: to other drives because somebody leaves or drives are not evenly full, and
// into other placement groups. It holds until it is taken back, whoever starts or leads. Errors: Conflict (an earlier release would not know what it means), Unavailable.
func (c *Controller) PauseMoves(ctx context.Context, paused bool) error {
	if c.Topology().Format < cluster.Format2 {
		return errs.New(errs.Conflict, "pause", "", "data movement cannot be paused until the upgrade is finalized: 'cairn status' shows what it waits for")
	}
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PauseMoves{PauseMoves: &metapb.PauseMovesOp{Paused: paused}}})
	return err
}

// BytesToEven is what has still to move until drives are as evenly full as they can be, besides what is on its way.
func (c *Controller) BytesToEven(ctx context.Context) (sum int64) {
	t, spaces, within := c.Topology(), c.Spaces(), balanceFrom
	if c.evening.Load() {
		within = balanceTo
	}
	if t.Format < cluster.Format2 || spaces == nil || !placement.Uneven(t, *spaces, within) {
		return 0
	}
	for _, m := range c.toEven(ctx, t, *spaces, within, len(t.PGs)) {
		sum += m.Bytes
	}
	return sum
}
