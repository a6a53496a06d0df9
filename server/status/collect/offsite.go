package collect

import (
	"context"

	"cairn/server/status"
	"cairn/server/status/overview"
)

// addOffsite adds the backup and the other buckets elsewhere. It adds nothing if this node has never read them.
func (c *Collector) addOffsite(ctx context.Context, s *status.Status) {
	// The last known state keeps its alarms from ending only because a group has no leader.
	if buckets, err := c.Offsite.Status(ctx); err == nil {
		c.offsite.Store(&buckets)
	}
	buckets := c.offsite.Load()
	if buckets == nil {
		return
	}
	if search, err := c.Offsite.Search(ctx); err == nil {
		c.search.Store(&search)
	}
	var unfound overview.Unfound
	if search := c.search.Load(); search != nil {
		unfound = overview.Unfound{Bytes: search.UnfoundBytes, Doubt: search.Doubt()}
	}
	overview.AddOffsite(*buckets, unfound, c.Now(), s)
	if len(*buckets) == 0 {
		return
	}
	if moves, err := c.Mover.Status(ctx); err == nil && moves.OutBytes+moves.HomeBytes > 0 {
		s.OffsiteMoves = &status.OffsiteMoves{OutBytes: moves.OutBytes, HomeBytes: moves.HomeBytes}
	}
}
