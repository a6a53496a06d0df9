package splitter

import (
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// The leader of the left range conducts a merge (design rule 38):
//
//  1. It checks everything that can be checked in advance, so that few ranges are frozen in vain.
//  2. The right range freezes. Its requests wait from here on.
//  3. The drives of all replicas of the left range confirm that they durably have the frozen range.
//  4. One command of the left range takes the right one over. This decides the merge.
//  5. The bounds are published, which removes the right range from the topology. The requests go to the left range.
//
// If step 2, 3 or 4 fails, the merge is settled: the left range reports whether it happened, and otherwise makes it
// impossible. Only then does the right range thaw. Anyone may settle a merge at any time, so the leader of a range that
// stays frozen does.

// MergeHost is the part of Host that merges need.
type MergeHost interface {
	// ConfirmMerge returns once the drives of all replicas of a group durably have both ranges as m names them.
	ConfirmMerge(ctx context.Context, id topology.GroupID, m topology.Merge) (configIndex uint64, err error)
	// DropMerged destroys the local replicas of ranges that were merged into others.
	DropMerged(t *topology.Topology) error
}

// frozenMax is how long steps 2 to 4 may take. Together with settling, it is well below the time for which requests
// wait (metaclient.Config.Timeout).
const frozenMax = 2 * time.Second

// frozenPause is the time between two looks at a frozen range.
const frozenPause = 20 * time.Millisecond

// Merge joins the range that follows g, whose leader (g's) must be in this process, to g. Every drive with a replica of
// g must be up and have a replica of that range. Only one split or merge is made at a time; others wait until ctx ends.
//
// Errors: NotLeader, Conflict (a range or its group changed in the meantime, or the topology does not show it yet),
// Busy (the ranges cannot be merged as they are), InvalidArgument (g is the last
// range), OutcomeUnknown (Step finishes or undoes the merge), Unavailable. After all but OutcomeUnknown, both ranges
// serve requests.
func (s *Splitter) Merge(ctx context.Context, g topology.GroupID) error {
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return &errs.Error{Kind: errs.Unavailable, Op: "merge", Detail: "another split or merge is under way", Err: context.Cause(ctx)}
	}
	m, err := s.prepareMerge(ctx, g)
	if err != nil {
		return err
	}
	// From here on, a caller that gives up must not leave a frozen range behind.
	own, cause := s.freezeAndMerge(ctx, g, m)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*patience)
	defer cancel()
	if cause != nil {
		if own, err = s.settle(ctx, g, m); err != nil {
			return &errs.Error{Kind: errs.OutcomeUnknown, Op: "merge", Err: errors.Join(cause, err)}
		}
		if own == nil {
			return &errs.Error{Kind: errs.Conflict, Op: "merge", Detail: "it was undone", Err: cause}
		}
	}
	s.cfg.Logger.Info("ranges merged", "group", g, "absorbed", m.Right)
	// At a later generation, the range may have new children. The followers learn from the tick that the merge is
	// committed.
	if own.Generation == m.Generation+1 {
		err = errors.Join(s.putRange(ctx, own), s.tick(ctx, g))
	}
	if err != nil { // the next step publishes them
		worker.Fail(ctx, err)
		s.cfg.Logger.Warn("failed to publish the bounds of a merged range, will retry", "group", g, "err", err)
	}
	return nil
}

// prepareMerge returns the merge of g with the next range, if that is likely to succeed.
func (s *Splitter) prepareMerge(ctx context.Context, g topology.GroupID) (m topology.Merge, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	t := s.cfg.Topology()
	var end topology.Pos
	err = s.view(ctx, g, func(v *rangestate.View) error {
		m.Generation, end = v.Descriptor().Generation, v.Bounds().End
		return nil
	})
	if err != nil {
		return m, err
	}
	if end == (topology.Pos{}) {
		return m, errs.New(errs.InvalidArgument, "merge", "", "no range follows the last one")
	}
	for id, r := range t.Groups {
		if id != topology.SystemGroup && r.Bounds.Start == end {
			m.Right, m.RightGeneration = id, r.Generation
		}
	}
	// Both ranges must be at the generations in the topology. Then it has all their children and all their earlier merges,
	// which nothing could publish after this one.
	if left, ok := t.Groups[g]; !ok || left.Generation != m.Generation || m.Right == 0 {
		return m, errs.New(errs.Conflict, "merge", "", "the bounds of the ranges are not published yet")
	}
	if _, err := s.planMerge(ctx, g, m); err != nil {
		return m, err
	}
	// This also flushes the drives, which then have little to write while the range is frozen.
	_, err = s.cfg.Host.ConfirmMerge(ctx, g, m)
	return m, err
}

// planMerge returns the command of a merge, from the drive of g's leader.
func (s *Splitter) planMerge(ctx context.Context, g topology.GroupID, m topology.Merge) (op *metapb.MergeOp, err error) {
	err = s.cfg.Host.Read(ctx, g, func(r pebble.Reader) error {
		snap := multiraft.Snapshot(r)
		op, err = rangestate.PlanMerge(snap, g, m)
		return errors.Join(err, snap.Close())
	})
	return op, err
}

// freezeAndMerge takes steps 2 to 4, and returns the merged range. After an error, the merge must be settled.
func (s *Splitter) freezeAndMerge(ctx context.Context, g topology.GroupID, m topology.Merge) (*metapb.SysGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, frozenMax)
	defer cancel()
	freeze := &metapb.FreezeOp{Generation: m.RightGeneration, Into: uint64(g), IntoGeneration: m.Generation}
	res, err := s.cfg.Meta.DoGroup(ctx, m.Right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Freeze{Freeze: freeze}})
	if err != nil {
		return nil, err
	}
	m.RightGeneration = res.Ranges[0].Generation
	if err := s.tick(ctx, m.Right); err != nil { // the followers learn from it that the freeze is committed
		return nil, err
	}
	index, err := s.cfg.Host.ConfirmMerge(ctx, g, m)
	if err != nil {
		return nil, err
	}
	op, err := s.planMerge(ctx, g, m)
	if err != nil {
		return nil, err
	}
	op.ConfigIndex = index
	res, err = s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Merge{Merge: op}})
	if err != nil {
		return nil, err
	}
	return res.Ranges[0], nil
}

func (s *Splitter) tick(ctx context.Context, g topology.GroupID) error {
	_, err := s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
	return err
}

// settle returns the range g if it has taken over m.Right. Otherwise, it undoes the merge and returns nil.
func (s *Splitter) settle(ctx context.Context, g topology.GroupID, m topology.Merge) (*metapb.SysGroup, error) {
	op := &metapb.SettleMergeOp{Generation: m.Generation, Right: uint64(m.Right)}
	res, err := s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_SettleMerge{SettleMerge: op}})
	if err == nil && res.Merged {
		return res.Ranges[0], nil
	}
	// If g was itself merged away, all its own merges had been published before: see prepareMerge.
	if t := s.cfg.Topology(); err != nil && (!t.Merged(g) || t.Merged(m.Right)) {
		return nil, err
	}
	thaw := &metapb.ThawOp{Into: uint64(g), IntoGeneration: m.Generation}
	_, err = s.cfg.Meta.DoGroup(ctx, m.Right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Thaw{Thaw: thaw}})
	return nil, err
}
