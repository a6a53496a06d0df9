package metaclient

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Groups is the destination of proposals and reads: multiraft.Host or, in a cluster, an implementation that also
// proposes to leaders on other nodes.
type Groups interface {
	// Propose commits data in group g and returns the state machine's result. Errors: NotLeader and Busy (definitely not
	// proposed), OutcomeUnknown, Unavailable.
	Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error)
	// Read calls fn with the group's state, which contains every write acknowledged before the call. It returns NotLeader,
	// without calling fn, unless the group's leader is in this process.
	Read(ctx context.Context, g topology.GroupID, fn func(pebble.Reader) error) error
	// ReadSnapshot is Read for long reads: fn gets a snapshot, and must return soon after cut is closed.
	ReadSnapshot(ctx context.Context, g topology.GroupID, fn func(r pebble.Reader, cut <-chan struct{}) error) error
}

// groupReader is a viewer without the types of Pebble. No field or method of a Client may lead to one of those: the
// compiler would compile Pebble's generic code again in each package that uses a Client, for over a second each.
type groupReader interface {
	Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error)
	readRange(ctx context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error
	readMoment(ctx, long context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error
	readSystem(ctx context.Context, fn func(sysstate.Reader) error) error
	dropView(g topology.GroupID)
	dropMergedViews(t *topology.Topology)
}

// viewer gives views of the groups whose leaders are in this process.
type viewer struct {
	Groups
	views   *rangestate.Views
	sawTime func(ms int64) // gets the time of each range that is read
}

func (v *viewer) view(r pebble.Reader, g topology.GroupID) (*rangestate.View, error) {
	view, err := v.views.View(r, g)
	if err == nil {
		v.sawTime(view.TimeMS())
	}
	return view, err
}

func (v *viewer) readRange(ctx context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error {
	return v.Read(ctx, g, func(r pebble.Reader) error {
		view, err := v.view(r, g)
		if err != nil {
			return err
		}
		return fn(view)
	})
}

func (v *viewer) readMoment(ctx, long context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error {
	return v.ReadSnapshot(ctx, g, func(r pebble.Reader, cut <-chan struct{}) error {
		view, err := v.view(r, g)
		if err != nil {
			return err
		}
		return fn(&moment{view, long, cut})
	})
}

func (v *viewer) readSystem(ctx context.Context, fn func(sysstate.Reader) error) error {
	return v.Read(ctx, topology.SystemGroup, func(r pebble.Reader) error { return fn(sysstate.NewView(r)) })
}

func (v *viewer) dropView(g topology.GroupID) { v.views.Drop(g) }

func (v *viewer) dropMergedViews(t *topology.Topology) { v.views.DropMerged(t) }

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

// SysRead calls fn with the system group's state if its leader is in this process. The read is linearizable. Otherwise,
// SysRead waits for the leader to move here until it times out with Unavailable. See groupReader for why it is no method.
func SysRead(ctx context.Context, c *Client, fn func(pebble.Reader) error) error {
	return c.retry(ctx, func(ctx context.Context) error {
		return c.groups.(Groups).Read(ctx, topology.SystemGroup, fn)
	})
}
