package core

import (
	"context"
	"time"

	"cairn/server/limits/usage"
)

// usageFlushTimeout limits how long the last counts may delay a stop.
const usageFlushTimeout = 5 * time.Second

func (c *Core) makeUsage() {
	c.Usage = usage.New(usage.Config{
		Meta: c.Meta, Node: c.nodeID(), StoreID: c.Meta.StoreID, Accounts: Accounts(&c.cfg), Leads: c.Groups.LeadsSystem,
		Now: c.Groups.Now, Time: c.Groups.Time, Sizes: c.Reports.EachBucket, Peer: c.Failover,
	})
}

func (c *Core) flushUsage() {
	ctx, cancel := context.WithTimeout(context.Background(), usageFlushTimeout)
	defer cancel()
	if _, err := c.Usage.Flush(ctx); err != nil {
		c.env.Logger.Warn("last requests not saved for usage reports", "err", err)
	}
}
