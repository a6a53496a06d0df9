package metaclient

import (
	"context"

	"cairn/cluster/meta/sysstate"
	"cairn/storage/base/errs"
)

// Lease lets a gateway use its own copy of the configuration (design rule 9). cluster/controller implements it.
type Lease interface {
	// ConfigView calls fn with the local copy if it contains every change acknowledged before the call. If it does not, or
	// no longer does when fn returns, ConfigView returns Unavailable and the caller must discard what fn did.
	ConfigView(fn func(sysstate.Reader) error) error
	// ConfigMark returns a number that changes before a change is acknowledged. ok is false without a lease.
	ConfigMark() (mark uint64, ok bool)
	// AwaitConfig returns once no gateway uses a configuration older than config.
	AwaitConfig(ctx context.Context, config uint64) error
}

// Configuration calls fn with a reader of the configuration, which is the data whose changes SysStore.config counts:
// buckets, and nothing else. The reader sees every change acknowledged before the call. While this node has its lease,
// this needs no request to another node; otherwise, Configuration is the same as System.
func (c *Client) Configuration(ctx context.Context, fn func(sysstate.Reader) error) error {
	if c.cfg.Lease != nil {
		err := c.cfg.Lease.ConfigView(fn)
		if err == nil || !errs.Is(err, errs.Unavailable) {
			return err
		}
	}
	return c.System(ctx, fn)
}

// ConfigMark returns a number with which a gateway can check whether its cached configuration is still valid.
// Everything that Configuration returned after a call of ConfigMark remains valid as long as the number is the same. ok
// is false while this node has no connection to the system group's leader.
func (c *Client) ConfigMark() (mark uint64, ok bool) {
	if c.cfg.Lease != nil {
		return c.cfg.Lease.ConfigMark()
	}
	return c.changes.Load(), true // every change is made by this client
}

// obeyed waits until every gateway uses the configuration that a command has changed. Only then may the change be
// acknowledged.
func (c *Client) obeyed(ctx context.Context, config uint64) error {
	if c.cfg.Lease == nil || config == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	if err := c.cfg.Lease.AwaitConfig(ctx, config); err != nil {
		return &errs.Error{Kind: errs.OutcomeUnknown, Op: "metadata", Detail: "the change is made, but a gateway may not know of it yet", Err: err}
	}
	return nil
}
