package rpc

import (
	"errors"

	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Refusal is the error of a connection that a verified node of the same store has refused.
type Refusal struct {
	Node    topology.NodeID // that was called
	Era     topology.Era    // of its metadata
	Removed bool            // it has recorded the caller as removed
	TooOld  bool            // it runs a release before topology.FormatOldest
	Err     *errs.Error
}

func (r *Refusal) Error() string { return r.Err.Error() }
func (r *Refusal) Unwrap() error { return r.Err }

// RunsOlderRelease reports whether a node has last responded with a release that cannot work with this one. Such a node
// is unreachable, but not lost: it may well serve clients together with others.
func (c *Client) RunsOlderRelease(node topology.NodeID) bool {
	refusal, ok := errors.AsType[*Refusal](c.LastError(node))
	return ok && refusal.TooOld
}

// refusalOf adds this node's era to the reason why a caller is rejected, and prefers its removal to any other reason.
// So a node that was given up learns that even if its certificate or release is too old. Strangers learn nothing.
func (s *Server) refusalOf(g *nodepb.Greeting, reason error) error {
	e, ok := errors.AsType[*errs.Error](reason)
	if !ok || s.cfg.Era == nil || g.Joining || g.StoreId != s.cfg.StoreID() || g.WantNode != string(s.cfg.Self) {
		return reason
	}
	r := &Refusal{Era: s.cfg.Era(), Err: e}
	if e, ok := errors.AsType[*errs.Error](s.cfg.Admit(topology.NodeID(g.Node))); ok {
		r.Removed, r.Err = e.Kind == errs.Foreign, e
	}
	return r
}

// MeetingOf returns the fields of an error that is a topology.Meeting, or nil.
func MeetingOf(err error) *nodepb.Meeting {
	m, ok := errors.AsType[*topology.Meeting](err)
	if !ok {
		return nil
	}
	start := func(s topology.DriveStart) *nodepb.DriveStart {
		return &nodepb.DriveStart{Log: s.Log, Count: s.Count, Mark: s.Mark}
	}
	return &nodepb.Meeting{Mine: start(m.Mine), Yours: start(m.Yours), Checkpoint: m.Checkpoint, Twice: m.Twice, Banned: m.Banned}
}

// WithMeeting returns err as a topology.Meeting, or unchanged if m is nil.
func WithMeeting(err error, m *nodepb.Meeting) error {
	if m == nil {
		return err
	}
	start := func(s *nodepb.DriveStart) topology.DriveStart {
		return topology.DriveStart{Log: s.GetLog(), Count: s.GetCount(), Mark: s.GetMark()}
	}
	return &topology.Meeting{Mine: start(m.Mine), Yours: start(m.Yours), Checkpoint: m.Checkpoint, Twice: m.Twice, Banned: m.Banned, Err: err}
}
