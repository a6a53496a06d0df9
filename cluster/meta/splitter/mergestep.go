package splitter

import (
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// finishMerges finishes or undoes the merges that were interrupted in ranges whose leaders are in this process, and
// removes the replicas of ranges that no longer exist. The next step repeats what fails.
func (s *Splitter) finishMerges(ctx context.Context) {
	var frozen []topology.GroupID
	var failed []error
	for _, st := range s.cfg.Host.Status() {
		if !st.Local || st.Group == topology.SystemGroup {
			continue
		}
		v, t := s.localRange(st.Group), s.cfg.Topology()
		if v.frozen != nil && !t.Merged(st.Group) {
			frozen = append(frozen, st.Group)
		}
		if _, known := t.Groups[st.Group]; known && len(v.unpublished(t)) > 0 {
			failed = append(failed, s.publishMerge(ctx, st.Group))
		}
	}
	end := time.Now().Add(frozenMax) // a merge that is still being conducted ends before
	for _, g := range frozen {
		failed = append(failed, s.settleFrozen(ctx, g, end))
	}
	failed = append(failed, s.cfg.Host.DropMerged(s.cfg.Topology()))
	if err := errors.Join(failed...); err != nil && ctx.Err() == nil {
		worker.Fail(ctx, err)
		s.cfg.Logger.Warn("failed to finish a merge of ranges, will retry", "err", err)
	}
}

// mergeState is what a range's descriptor says about merges.
type mergeState struct {
	frozen   *metapb.Frozen
	absorbed topology.GroupID
	bounds   topology.Bounds
}

func mergeStateOf(v *rangestate.View) mergeState {
	d := v.Descriptor()
	return mergeState{d.Frozen, topology.GroupID(d.Absorbed), v.Bounds()}
}

// unpublished returns the ranges that this one has taken over, and that a topology does not show as merged. There is
// more than one only if the system group was recovered from an old copy. The result is certain only if m was read at
// the leader after t: then a range that begins within the bounds is not a later child.
func (m mergeState) unpublished(t *topology.Topology) (gone []topology.GroupID) {
	if m.absorbed == 0 {
		return nil
	}
	if !t.Merged(m.absorbed) {
		gone = append(gone, m.absorbed)
	}
	for id, g := range t.Groups {
		if id != m.absorbed && id != topology.SystemGroup && g.Bounds.Start != m.bounds.Start && m.bounds.Contains(g.Bounds.Start) {
			gone = append(gone, id)
		}
	}
	return gone
}

// localRange returns the state of a range's newest local replica. It waits for no quorum.
func (s *Splitter) localRange(g topology.GroupID) (m mergeState) {
	newest := uint64(0)
	_ = s.cfg.Host.EachReplica(g, func(_ topology.ReplicaID, r pebble.Reader) error { // fails if a replica is stopping
		if v, err := rangestate.NewView(r, g); err == nil && v.Descriptor().Generation >= newest {
			m, newest = mergeStateOf(v), v.Descriptor().Generation
		}
		return nil
	})
	return m
}

// settleFrozen settles the merge of a range, if it is still frozen for the same one at a given time.
func (s *Splitter) settleFrozen(ctx context.Context, g topology.GroupID, at time.Time) error {
	f := s.localRange(g).frozen
	for f != nil && time.Now().Before(at) {
		if !retry.Sleep(ctx, frozenPause) {
			return ctx.Err()
		}
		if !proto.Equal(f, s.localRange(g).frozen) {
			return nil
		}
	}
	if f == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	// If the merge has happened, the leader of the other range publishes it.
	_, err := s.settle(ctx, topology.GroupID(f.Into), topology.Merge{Generation: f.IntoGeneration, Right: g})
	return err
}

// publishMerge makes the system group record the merges of a range.
func (s *Splitter) publishMerge(ctx context.Context, g topology.GroupID) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	t := s.cfg.Topology()
	var own *metapb.SysGroup
	var gone []topology.GroupID
	err := s.view(ctx, g, func(v *rangestate.View) error {
		own, gone = v.Range(), mergeStateOf(v).unpublished(t)
		return nil
	})
	if err == nil && own.Generation > t.Groups[g].Generation {
		err = s.publish(ctx, g) // with the last merge, and the children of later splits
	}
	for _, id := range gone {
		if err == nil && own.Generation >= t.Groups[g].Generation && !s.cfg.Topology().Merged(id) {
			own.Absorbed = uint64(id)
			err = s.putRange(ctx, own)
		}
	}
	if errs.Is(err, errs.NotLeader) {
		return nil
	}
	return err
}

// putRange records the bounds of a range whose children are all recorded.
func (s *Splitter) putRange(ctx context.Context, own *metapb.SysGroup) error {
	_, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutRanges{PutRanges: &metapb.PutRangesOp{Ranges: []*metapb.SysGroup{own}}}})
	return err
}
