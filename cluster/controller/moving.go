package controller

import (
	"context"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage/errs"
	"cairn/storage/placement"
)

// PauseMoves pauses or resumes the movement of data that has full redundancy: removals, balancing and rewriting. The
// setting survives restarts and leader changes. Errors: Conflict (an earlier version would not understand it),
// Unavailable.
func (c *Controller) PauseMoves(ctx context.Context, paused bool) error {
	if c.Topology().Format < cluster.Format2 {
		return errs.New(errs.Conflict, "pause", "", "data movement cannot be paused until the upgrade is finalized: 'cairn status' shows what it waits for")
	}
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PauseMoves{PauseMoves: &metapb.PauseMovesOp{Paused: paused}}})
	return err
}

// BytesToEven returns how much data must still move to balance the drives, in addition to the moves in progress.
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
