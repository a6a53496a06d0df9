package core

import (
	"context"
	"time"

	"cairn/cluster/metaclient"
)

// discardsWait is how long a node that stops tries to free the chunks of the writes that it has interrupted.
const discardsWait = 2 * time.Second

func (c *Core) discarder() metaclient.Discarder {
	return metaclient.Discarder{Client: c.Meta, Logger: c.env.Logger}
}

func (c *Core) flushDiscards() {
	ctx, cancel := context.WithTimeout(context.Background(), discardsWait)
	defer cancel()
	if _, _, err := c.discarder().Step(ctx); err != nil {
		c.env.Logger.Warn("chunks of failed writes left to the scrub", "err", err)
	}
}
