package core

import (
	"context"
	"time"

	"cairn/cluster/metaclient"
)

// discardsWait is how long a node that stops tries without progress to free the chunks of failed writes.
const discardsWait = 2 * time.Second

func (c *Core) discarder() metaclient.Discarder {
	return metaclient.Discarder{Client: c.Meta, Logger: c.env.Logger}
}

func (c *Core) flushDiscards() {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), discardsWait)
		freed, _, err := c.discarder().Step(ctx)
		cancel()
		if err == nil {
			return
		}
		if freed == 0 {
			c.env.Logger.Warn("chunks of failed writes left to the scrub", "err", err)
			return
		}
	}
}
