package metaclient

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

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
func (c *Client) readRange(ctx, long context.Context, g topology.GroupID, at topology.Pos, oneMoment bool, fn func(rangestate.Reader) error) error {
	view := func(r pebble.Reader) (*rangestate.View, error) {
		v, err := c.views.View(r, g)
		if err == nil {
			c.sawTime(v.TimeMS())
		}
		return v, err
	}
	var err error
	if oneMoment {
		err = c.cfg.Groups.ReadSnapshot(ctx, g, func(r pebble.Reader, cut <-chan struct{}) error {
			v, err := view(r)
			if err != nil {
				return err
			}
			return fn(&moment{v, long, cut})
		})
	} else {
		err = c.cfg.Groups.Read(ctx, g, func(r pebble.Reader) error {
			v, err := view(r)
			if err != nil {
				return err
			}
			return fn(v)
		})
	}
	if !errs.Is(err, errs.NotLeader) {
		if c.cfg.Served != nil && at.Bucket != 0 {
			c.cfg.Served(g, at)
		}
		return err
	}
	c.views.Drop(g) // its replica here may have been removed permanently
	if c.cfg.Elsewhere == nil {
		return err
	}
	r := c.cfg.Elsewhere.Range(ctx, long, g, err)
	err = fn(r)
	c.sawTime(r.TimeMS())
	return err
}

// moment is a view of a snapshot of a local replica. Its Walk ends when long ends or the replica stops.
type moment struct {
	*rangestate.View
	long context.Context
	cut  <-chan struct{}
}

// Walk calls View.Walk until the replica stops or long ends.
func (m *moment) Walk(fn func(*rangestate.Item) error) error {
	kind := errs.Unavailable
	return m.View.Walk(func(it *rangestate.Item) error {
		select {
		case <-m.cut:
			return errs.New(kind, "metadata.walk", "", "the replica stopped: begin again")
		case <-m.long.Done():
			return errs.Wrap(kind, "metadata.walk", "", context.Cause(m.long))
		default:
		}
		kind = errs.Timeout // a kind that is not retried, because fn has already seen a part
		return fn(it)
	})
}

// System calls fn with a reader of the system group. The read is linearizable. The same rules as in Read apply to fn.
func (c *Client) System(ctx context.Context, fn func(sysstate.Reader) error) error {
	return c.retry(ctx, func(ctx context.Context) error {
		err := c.cfg.Groups.Read(ctx, topology.SystemGroup, func(r pebble.Reader) error { return fn(sysstate.NewView(r)) })
		if c.cfg.Elsewhere == nil || !errs.Is(err, errs.NotLeader) {
			return err
		}
		return fn(c.cfg.Elsewhere.System(ctx, err))
	})
}

// SysRead calls fn with the system group's state if its leader is in this process. The read is linearizable. Otherwise,
// SysRead waits for the leader to move here until it times out with Unavailable.
func (c *Client) SysRead(ctx context.Context, fn func(pebble.Reader) error) error {
	return c.retry(ctx, func(ctx context.Context) error {
		return c.cfg.Groups.Read(ctx, topology.SystemGroup, fn)
	})
}
