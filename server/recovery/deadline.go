package recovery

import (
	"context"
	"time"

	"cairn/storage/topology"
)

// groupTimeout is how long a recovery may go without continuing another group. The whole has no limit, because its
// duration grows with the store.
const groupTimeout = 2 * time.Minute

// groupDeadline ends a recovery that makes no progress. Its owner must call stop.
type groupDeadline struct {
	parent    context.Context
	current   context.Context
	cancel    context.CancelFunc // of current
	continued map[topology.GroupID]bool
}

// withGroupDeadline returns the context for the first group.
func withGroupDeadline(parent context.Context) (context.Context, *groupDeadline) {
	d := &groupDeadline{parent: parent, continued: map[topology.GroupID]bool{}}
	d.current, d.cancel = context.WithTimeout(parent, groupTimeout)
	return d.current, d
}

// extend returns the context for the work after a group has continued. A group that keeps failing counts only once.
func (d *groupDeadline) extend(continued topology.GroupID) context.Context {
	if !d.continued[continued] {
		d.continued[continued] = true
		d.cancel()
		d.current, d.cancel = context.WithTimeout(d.parent, groupTimeout)
	}
	return d.current
}

func (d *groupDeadline) stop() { d.cancel() }
