package core

import (
	"context"
	"time"

	"cairn/cluster/meta/metaclient"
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

// flushGarbage tells the drives about the latest removals. Until then, salvage takes a rejected write for the newest
// version. The next start removes whatever is left.
func (c *Core) flushGarbage() {
	if c.Garbage == nil || c.Runner.Handle(c.Garbage.Name()) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), discardsWait)
	defer cancel()
	for {
		if _, more, err := c.Garbage.Step(ctx); err != nil || !more {
			return
		}
	}
}

const (
	openWritesName  = "open-writes.json"
	interruptedRate = 50 // chunks that are checked per second after a crash; each costs a seek
)

func (c *Core) closeInterrupted() {
	if c.Repair.Interrupted == nil {
		return
	}
	if err := c.Repair.Interrupted.Close(); err != nil {
		c.env.Logger.Warn("orderly stop not recorded, next start searches for interrupted writes", "err", err)
	}
}
