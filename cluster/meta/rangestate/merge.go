package rangestate

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// This file contains the commands that decide whether a merge happens (see the package's comment). mergerows.go moves
// the rows.

const frozenDetail = "the range is being merged"

// OnAbsorb sets the function that Apply calls before it takes over the rows of another group. When stop has returned
// nil, nothing else may change these rows.
func (m *Machine) OnAbsorb(stop func(topology.GroupID) error) { m.stop = stop }

// MergeState returns what r says about the range. It may be called concurrently with all other methods.
func (m *Machine) MergeState(r pebble.Reader) (topology.MergeState, error) {
	var d metapb.RangeDescriptor
	ok, err := getRow(r, appendGroup(nil, m.group, subDescriptor), &d)
	return topology.MergeState{
		Exists: ok, Generation: d.Generation, Into: topology.GroupID(d.Frozen.GetInto()), IntoGeneration: d.Frozen.GetIntoGeneration(),
	}, err
}

// passesFreeze reports whether a frozen range executes a command. None of these changes a row that a merge reads.
func passesFreeze(cmd *metapb.RangeCommand) bool {
	switch cmd.Op.(type) {
	case *metapb.RangeCommand_Tick, *metapb.RangeCommand_CheckBounds, *metapb.RangeCommand_JudgeBounds, *metapb.RangeCommand_Recovered,
		*metapb.RangeCommand_Freeze, *metapb.RangeCommand_Merge, *metapb.RangeCommand_SettleMerge, *metapb.RangeCommand_Thaw:
		return true
	}
	return false
}

// dispatchMerge is the part of dispatch for the commands of a merge. All of them may be repeated.
func (m *Machine) dispatchMerge(e *topology.Entry, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	if m.format < topology.Format3 {
		return refuse(errs.InvalidArgument, "the command needs a later format"), nil
	}
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_Freeze:
		return m.freeze(op.Freeze)
	case *metapb.RangeCommand_Merge:
		return m.absorb(e, op.Merge)
	case *metapb.RangeCommand_SettleMerge:
		return m.settleMerge(op.SettleMerge)
	}
	return m.thaw(cmd.GetThaw())
}

// nextGeneration stores the descriptor under a new generation.
func (m *Machine) nextGeneration() (*metapb.RangeResult, error) {
	m.desc.Generation++
	m.configChanged()
	return m.ownRange(), m.put(appendGroup(nil, m.group, subDescriptor), m.desc)
}

func (m *Machine) ownRange() *metapb.RangeResult {
	return &metapb.RangeResult{Ok: true, Ranges: []*metapb.SysGroup{rangeOf(m.desc)}}
}

func (m *Machine) otherGeneration(want uint64) *metapb.RangeResult {
	return refuse(errs.Conflict, fmt.Sprintf("the range is at generation %d, not %d", m.desc.Generation, want))
}

// freeze stops the range, unless it has rows that cannot move (Busy). The result contains its new generation.
func (m *Machine) freeze(op *metapb.FreezeOp) (*metapb.RangeResult, error) {
	switch f := m.desc.Frozen; {
	case op.GetInto() <= uint64(topology.SystemGroup) || op.Into == uint64(m.group) || m.desc.Start.GetBucket() == 0:
		return refuse(errs.InvalidArgument, "a freeze names the range before this one"), nil
	case f != nil && f.Into == op.Into && f.IntoGeneration == op.IntoGeneration:
		return m.ownRange(), nil
	case f != nil:
		return refuse(errs.Conflict, frozenDetail), nil
	case m.desc.Generation != op.Generation:
		return m.otherGeneration(op.Generation), nil
	}
	if err := m.flush(); err != nil {
		return nil, err
	}
	if why, err := unmovableReason(m.b, m.group); why != "" || err != nil {
		return refuse(errs.Busy, why), err
	}
	m.desc.Frozen = &metapb.Frozen{Into: op.Into, IntoGeneration: op.IntoGeneration, Clock: proto.CloneOf(&m.clock)}
	return m.nextGeneration()
}

// thaw ends the freeze that op names. The proposer must know that its merge can never happen.
func (m *Machine) thaw(op *metapb.ThawOp) (*metapb.RangeResult, error) {
	if f := m.desc.Frozen; f == nil || f.Into != op.GetInto() || f.IntoGeneration != op.GetIntoGeneration() {
		return m.ownRange(), nil
	}
	m.desc.Frozen = nil
	return m.nextGeneration()
}

func mergedKey(group topology.GroupID, right uint64) []byte {
	return appendBE64(appendGroup(nil, group, subMerged), right)
}

// hasMerged reports whether the range has ever taken over a group.
func (m *Machine) hasMerged(right uint64) (bool, error) {
	key := mergedKey(m.group, right)
	return m.exists(key, append(slices.Clone(key), 0))
}

// settleMerge reports whether a merge has happened. If it has not, it never will.
func (m *Machine) settleMerge(op *metapb.SettleMergeOp) (*metapb.RangeResult, error) {
	merged, err := m.hasMerged(op.GetRight())
	if err != nil {
		return nil, err
	}
	// A frozen range merges nothing, and gets a new generation if it thaws.
	if merged || m.desc.Generation > op.GetGeneration() || m.desc.Frozen != nil {
		res := m.ownRange()
		res.Merged = merged
		return res, nil
	}
	m.desc.Generation = op.GetGeneration()
	return m.nextGeneration()
}

// absorb takes over the frozen range that begins at the end of this one.
//
// The decision must not depend on the rows of that range: if the merge is rejected, it thaws, and its replica on this
// drive may do so before this one gets here. What the decision needs of them is therefore in the command.
func (m *Machine) absorb(e *topology.Entry, op *metapb.MergeOp) (*metapb.RangeResult, error) {
	if merged, err := m.hasMerged(op.GetRight()); merged || err != nil {
		return m.ownRange(), err
	}
	switch {
	case op.GetRight() <= uint64(topology.SystemGroup) || op.Right == uint64(m.group) || m.bounds.unbounded:
		return refuse(errs.InvalidArgument, "a merge names the range after this one"), nil
	case m.desc.Frozen != nil:
		return refuse(errs.Conflict, frozenDetail), nil
	case m.desc.Generation != op.Generation:
		return m.otherGeneration(op.Generation), nil
	case e.Config != op.ConfigIndex:
		return refuse(errs.Conflict, fmt.Sprintf("the group's configuration is that of entry %d, not %d", e.Config, op.ConfigIndex)), nil
	}
	if err := m.flush(); err != nil {
		return nil, err
	}
	if why, err := bucketMismatch(m.b, m.desc, op); why != "" || err != nil {
		return refuse(errs.Busy, why), err
	}
	right, err := m.frozenRight(op)
	if err != nil {
		return nil, err
	}
	if err := m.takeOver(right); err != nil {
		return nil, err
	}
	m.desc.End, m.desc.Absorbed = right.End, op.Right
	m.adoptBounds()
	return m.nextGeneration()
}

// frozenRight has the local replica of the right range stopped, and returns its descriptor. An error means that this
// drive lacks the rows that the other replicas take over, so that this one cannot continue.
func (m *Machine) frozenRight(op *metapb.MergeOp) (*metapb.RangeDescriptor, error) {
	if m.stop != nil {
		if err := m.stop(topology.GroupID(op.Right)); err != nil {
			return nil, err
		}
	}
	if err := m.probes.end(); err != nil { // they see the other range's rows as they were when this batch began
		return nil, err
	}
	d := &metapb.RangeDescriptor{}
	if _, err := m.get(appendGroup(nil, topology.GroupID(op.Right), subDescriptor), d); err != nil {
		return nil, err
	}
	if f := d.Frozen; d.Generation != op.RightGeneration || f.GetInto() != uint64(m.group) || f.IntoGeneration != op.Generation ||
		!proto.Equal(d.Start, m.desc.End) {
		return nil, errs.Newf(errs.Corrupt, "rangestate.merge", fmt.Sprintf("group %d", m.group), "this drive does not have the frozen rows of group %d", op.Right)
	}
	return d, nil
}

// PlanMerge returns the command that makes the left range take over the right one, without its ConfigIndex. r must be a
// snapshot of a drive that has both. The command may be proposed only if the right range is frozen in r. Errors:
// Conflict (the ranges are not there as m names them), Busy (they cannot be merged as they are).
func PlanMerge(r pebble.Reader, left topology.GroupID, m topology.Merge) (*metapb.MergeOp, error) {
	var l, right metapb.RangeDescriptor
	_, err := getRow(r, appendGroup(nil, left, subDescriptor), &l)
	if err == nil {
		_, err = getRow(r, appendGroup(nil, m.Right, subDescriptor), &right)
	}
	switch {
	case err != nil:
		return nil, err
	case l.End == nil || l.Frozen != nil || l.Generation != m.Generation || right.Generation != m.RightGeneration ||
		!proto.Equal(l.End, right.Start):
		return nil, errs.Newf(errs.Conflict, "rangestate.merge", "", "ranges %d and %d have changed, or are not on the same drives", left, m.Right)
	}
	op := &metapb.MergeOp{Generation: m.Generation, Right: uint64(m.Right), RightGeneration: m.RightGeneration}
	if op.Bucket, op.Queues, err = sharedBucket(r, &right, right.Start); err != nil {
		return nil, err
	}
	why, err := unmovableReason(r, m.Right)
	if why == "" && err == nil {
		why, err = bucketMismatch(r, &l, op)
	}
	if why != "" && err == nil {
		err = errs.New(errs.Busy, "rangestate.merge", fmt.Sprintf("group %d", m.Right), why)
	}
	return op, err
}
