package metaclient

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Read calls fn with a reader of the range that contains (bucket, key). The reader sees every write acknowledged before
// the call. Each call on it sees one point in time, but later writes may appear between two calls. fn may be called
// again after a leader change and must not retain the reader. It must return any reader error that it does not handle.
func (c *Client) Read(ctx context.Context, b storage.BucketID, key storage.Key, fn func(rangestate.Reader) error) error {
	long := ctx
	return c.retry(ctx, func(ctx context.Context) error {
		return c.follow(func() (topology.GroupID, error) { return c.GroupOf(b, key) }, func(g topology.GroupID) ([]*metapb.SysGroup, error) {
			err := c.readRange(ctx, long, g, topology.Pos{Bucket: b, Key: key}, false, fn)
			return rangestate.Elsewhere(err), err
		})
	})
}

// ReadGroup is Read for a range given by its group. If the leader is in this process, all calls in fn see the same
// point in time. A Walk that has begun is not repeated if it is interrupted: ReadGroup returns Timeout. It returns
// Gone if the range was merged into another one.
func (c *Client) ReadGroup(ctx context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error {
	long := ctx
	return c.retry(ctx, func(ctx context.Context) error {
		if err := c.checkNotMerged(g); err != nil {
			return err
		}
		return c.readRange(ctx, long, g, topology.Pos{}, true, fn)
	})
}

// readRange reads in this process if it has the leader, and otherwise from the leader's node. oneMoment only has an
// effect in this process. at is the key that is read, or zero.
func (c *Client) readRange(
	ctx, long context.Context, g topology.GroupID, at topology.Pos, oneMoment bool, fn func(rangestate.Reader) error,
) error {
	var err error
	if oneMoment {
		err = c.groups.readMoment(ctx, long, g, fn)
	} else {
		err = c.groups.readRange(ctx, g, fn)
	}
	if !errs.Is(err, errs.NotLeader) {
		if c.cfg.Served != nil && at.Bucket != 0 {
			c.cfg.Served(g, at)
		}
		return err
	}
	c.groups.dropView(g) // its replica here may have been removed permanently
	if c.cfg.Elsewhere == nil {
		return err
	}
	r := c.cfg.Elsewhere.Range(ctx, long, g, err)
	err = fn(r)
	c.sawTime(r.TimeMS())
	return err
}

// System calls fn with a reader of the system group. The read is linearizable. The same rules as in Read apply to fn.
func (c *Client) System(ctx context.Context, fn func(sysstate.Reader) error) error {
	return c.retry(ctx, func(ctx context.Context) error {
		err := c.groups.readSystem(ctx, fn)
		if c.cfg.Elsewhere == nil || !errs.Is(err, errs.NotLeader) {
			return err
		}
		return fn(c.cfg.Elsewhere.System(ctx, err))
	})
}
