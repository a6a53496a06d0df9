package metaclient

import (
	"context"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A state machine keeps the outcome of a command for storage.OutcomeRetention. It rejects a command whose issue time
// differs from the group's time by more than that, in either direction. Clocks may be wrong: that of this node, or that
// of an earlier leader. So the client issues commands by the group's time as far as it knows it. If a command is
// rejected because of its issue time, the client issues it again with a new time, provided that no earlier attempt can
// have been accepted.

// groupTime is what a group's responses reveal about its time.
type groupTime struct {
	ms   atomic.Int64 // the time in the latest response
	base atomic.Int64 // the same, minus the time that had passed since the client was created
}

// heard records the time in a group's response.
func (c *Client) heard(g topology.GroupID, ms int64) {
	if ms == 0 {
		return
	}
	v, ok := c.times.Load(g)
	if !ok {
		v, _ = c.times.LoadOrStore(g, &groupTime{})
	}
	t := v.(*groupTime)
	t.ms.Store(ms)
	t.base.Store(ms - time.Since(c.made).Milliseconds())
}

// groupMS returns the estimated time of a group: the wall clock's, limited to the interval from the group's last
// response to the latest time that the group can have reached since.
func (c *Client) groupMS(g topology.GroupID) int64 {
	v, ok := c.times.Load(g)
	if !ok {
		return c.NowMS()
	}
	t := v.(*groupTime)
	return max(t.ms.Load(), min(c.cfg.Now().UnixMilli(), t.base.Load()+time.Since(c.made).Milliseconds()))
}

// issue is the issue time of a command.
type issue struct {
	ms   int64
	held bool // an attempt may have been accepted: from then on, ms must not change, or the command could be executed twice
}

// issuedAt returns the issue of a command that may have been proposed before. If it was, ms is not 0.
func issuedAt(ms int64) issue { return issue{ms, ms != 0} }

// join merges the issue time of one part into that of the whole command. The parts may have been in other commands
// before. The earliest time that must not change wins.
func (is *issue) join(part issue) {
	if part.held && (!is.held || part.ms < is.ms) {
		*is = part
	}
}

// kept returns the time to keep in a command that may be proposed again, or 0 if no attempt was accepted.
func (is *issue) kept() int64 {
	if is.held {
		return is.ms
	}
	return 0
}

// notTaken reports whether a proposal that ended with err is certainly in no log.
func notTaken(err error) bool {
	switch errs.KindOf(err) {
	case errs.NotLeader, errs.Busy, errs.DriveFull, errs.Unavailable, errs.Closed, errs.InvalidArgument:
		return true
	}
	return false
}

// result is the response of a state machine.
type result interface {
	Reset()
	UnmarshalVT([]byte) error
	GetKind() uint32
	GetTimeMs() int64
}

// issuesMax is how many issue times a command can get in one attempt.
const issuesMax = 3

// send makes one attempt to run a command in a group. encode returns the command for a given issue time. A rejection by
// the state machine is in res, not in the error.
func (c *Client) send(ctx context.Context, g topology.GroupID, is *issue, encode func(issuedMS int64) ([]byte, error), res result) error {
	for n := 1; ; n++ {
		if !is.held {
			is.ms = c.groupMS(g)
		}
		data, err := encode(is.ms)
		if err != nil {
			return errs.Wrap(errs.Other, "metadata", "", err)
		}
		out, err := c.groups.Propose(ctx, g, data)
		if err != nil {
			is.held = is.held || !notTaken(err)
			return err
		}
		res.Reset()
		if err := res.UnmarshalVT(out); err != nil {
			is.held = true
			return errs.Wrap(errs.Corrupt, "metadata", "result", err)
		}
		c.heard(g, res.GetTimeMs())
		if is.held || errs.Kind(res.GetKind()) != errs.TooLate || !outside(is.ms, res.GetTimeMs()) {
			is.held = true
			return nil
		}
		if n == issuesMax {
			return nil
		}
	}
}

// outside reports whether a group whose time is timeMS rejects a command issued at issuedMS.
func outside(issuedMS, timeMS int64) bool {
	off := issuedMS - timeMS
	return timeMS != 0 && max(off, -off) > storage.OutcomeRetention.Milliseconds()
}
