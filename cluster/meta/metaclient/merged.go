package metaclient

import (
	"context"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// checkNotMerged returns Gone if a range was merged into another one. Until the topology shows that, the range does not
// respond, so an attempt that is repeated ends here.
func (c *Client) checkNotMerged(g topology.GroupID) error {
	if c.cfg.Topology().Merged(g) {
		return errMerged(g)
	}
	return nil
}

func errMerged(g topology.GroupID) error {
	return errs.Newf(errs.Gone, "metadata", "", "range %d was merged into another one", g)
}

// forgetMerged frees what the client keeps for ranges that no longer exist.
func (c *Client) forgetMerged(t *topology.Topology) {
	c.times.Range(func(g, _ any) bool {
		if t.Merged(g.(topology.GroupID)) {
			c.times.Delete(g)
		}
		return true
	})
	c.groups.dropMergedViews(t)
}

// passesMax is how often a pass over all ranges is begun.
const passesMax = 8

// Pass calls fn, which reads the ranges one after another from the first key to the last, and calls it again if it
// returns Gone. Counters and garbage move only in merges, and only to the range before. So a pass in this order in
// which every range responds sees each of them exactly once.
func (c *Client) Pass(ctx context.Context, fn func() error) error {
	for range passesMax {
		if err := fn(); !errs.Is(err, errs.Gone) || ctx.Err() != nil {
			return err
		}
	}
	return errs.New(errs.Unavailable, "metadata", "", "ranges were merged whenever they were read")
}
