package core

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/metaclient"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// systemWait limits how long a read waits until this node's copy of the configuration has caught up.
const systemWait = 10 * time.Second

// readSystemCopy reads this node's copy of the system group's state, as soon as the node may act on it. The copy of a node that
// has just joined or was busy lags for a moment. Work that needs no whole copy uses Meta.Configuration, which also
// works on a node without one.
func (c *Core) readSystemCopy(ctx context.Context, fn func(pebble.Reader) error) error {
	if c.node == nil {
		return metaclient.SysRead(ctx, c.Meta, fn)
	}
	end := time.Now().Add(systemWait)
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		err := c.Controller.ConfigRead(fn)
		if !errs.Is(err, errs.Unavailable) {
			return err
		}
		if c.Groups.LeadsSystem() {
			return metaclient.SysRead(ctx, c.Meta, fn)
		}
		pause := backoff.Next()
		if time.Now().Add(pause).After(end) {
			return err
		}
		if !retry.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}
