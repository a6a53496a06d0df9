package recovery

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// A recovery must leave every key in exactly one range. This file compares the bounds that the remaining copies will
// have at the ends of their logs with those that the system group has recorded. Either may be ahead of the other.

// catchUp gives r the current topology if a range is the next group to continue. A system group that has just continued
// must first replay its log, which may contain splits and merges.
func (s *survivors) catchUp(ctx context.Context, r *assessment) error {
	if groups := r.plan().Groups; len(groups) == 0 || groups[0].ID == uint64(topology.SystemGroup) {
		return nil
	}
	return s.refresh(ctx, r)
}

// refresh gives r everything that the system group has recorded. It waits for that group's leader.
func (s *survivors) refresh(ctx context.Context, r *assessment) error {
	for s.renew(ctx) != nil {
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return errs.Newf(errs.Unavailable, "recover", "", "group %d of the metadata finds no leader yet: repeat the command to continue",
				topology.SystemGroup)
		}
	}
	r.t = s.topology()
	r.mergeEvidence()
	return nil
}

// absorbed returns the ranges that the newest copy of another range has taken over, although the topology does not show
// that yet.
func (r *assessment) absorbed() map[topology.GroupID]bool {
	unpublished := func(d *metapb.RangeDescriptor) bool {
		return d.GetAbsorbed() != 0 && !r.t.Merged(topology.GroupID(d.Absorbed))
	}
	gone := map[topology.GroupID]bool{}
	for _, n := range r.nodes {
		for id, o := range n.Outlooks {
			d := o.GetRange()
			if !unpublished(d) {
				continue
			}
			if left, _, _, _ := r.examineGroup(topology.GroupID(d.Group)); len(left) == 0 || left[0].ID != id {
				continue
			}
			gone[topology.GroupID(d.Absorbed)] = true
			for _, g := range r.rangesWithin(d) { // the topology may lack several merges
				gone[g] = true
			}
		}
	}
	return gone
}

// rangesWithin returns the recorded ranges that begin inside the bounds of a descriptor, after its start.
func (r *assessment) rangesWithin(d *metapb.RangeDescriptor) (all []topology.GroupID) {
	b := rangestate.Bounds(d.Start, d.End)
	for id, g := range r.t.Groups {
		if id != topology.SystemGroup && g.Bounds.Start != b.Start && b.Contains(g.Bounds.Start) {
			all = append(all, id)
		}
	}
	return all
}

// outdatedBounds returns why a range cannot continue with a copy, or "" if it can.
func (r *assessment) outdatedBounds(id topology.GroupID, s replicaState) string {
	rec, d, next := r.t.Groups[id], s.outlook.GetRange(), s.outlook.GetFrozen()
	split := d == nil && s.gen < rec.Generation // without its bounds, any later generation may be a split
	if d != nil {
		absorbed := r.absorbed()
		for _, g := range r.rangesWithin(d) {
			split = split || !absorbed[g]
		}
	}
	switch {
	case len(r.missedSplits(id, s)) > 0:
		return ""
	case split:
		return fmt.Sprintf("the newest copy of group %d is from before the range was last split, so it would serve keys that now belong to another range: bring back one of the others, or restore its data from a backup", id)
	case s.gen >= rec.Generation || r.lacksOnlyMerge(id, s):
		return ""
	// A range that continues without a recorded merge would release the frozen rows, which may be the last copy.
	case rangestate.Bounds(d.Start, d.End) != rec.Bounds || (next != nil && r.t.Merged(topology.GroupID(next.Group))):
		return fmt.Sprintf("the newest copy of group %d is from before the range took over the next one, so it lacks some of its keys: bring back one of the others, or restore its data from a backup", id)
	}
	return ""
}

// missedSplits returns the ranges that were split off after a copy's last command, the last keys first, if the copy can
// create them again. That needs them to have exactly its other keys, and no copies of their own, which would be newer.
func (r *assessment) missedSplits(id topology.GroupID, s replicaState) (children []topology.GroupID) {
	d := s.outlook.GetRange()
	if d == nil || d.Frozen != nil || s.outlook.Frozen != nil || s.gen >= r.t.Groups[id].Generation {
		return nil
	}
	within, covered := r.rangesWithin(d), r.t.Groups[id].Bounds
	for range within {
		i := slices.IndexFunc(within, func(g topology.GroupID) bool { return r.t.Groups[g].Bounds.Start == covered.End })
		if i < 0 || r.hasReplica(within[i]) {
			return nil
		}
		children, covered.End = slices.Insert(children, 0, within[i]), r.t.Groups[within[i]].Bounds.End
	}
	if covered != rangestate.Bounds(d.Start, d.End) {
		return nil
	}
	return children
}

// drivesGivenUp names the drives of responding nodes that may have newer copies of the ranges that the copies of their
// parent create again.
func (r *assessment) drivesGivenUp(children []topology.GroupID, parent []replicaState) (names []string) {
	for _, child := range children {
		for _, rep := range r.t.Groups[child].Replicas {
			n, known := r.nodes[r.t.Drives[rep.Drive].Node]
			if known && n.Err == nil && !slices.ContainsFunc(parent, func(s replicaState) bool { return s.Drive == rep.Drive }) {
				names = append(names, r.driveName(rep.Drive))
			}
		}
	}
	return names
}

// hasReplica reports whether any node that responds has a replica of a group, even one that does not run.
func (r *assessment) hasReplica(id topology.GroupID) bool {
	for _, n := range r.nodes {
		for _, g := range n.Groups {
			if g.Group == id && slices.ContainsFunc(g.Replicas, func(rep multiraft.ReplicaStatus) bool { return !rep.Drive.IsZero() }) {
				return true
			}
		}
	}
	return false
}

// splitAgain returns the command that creates a recorded range from a copy. The range gets two more voters that never
// exist, so it serves nothing until its own recovery has banned its former replicas. A pair would continue alone.
func (r *assessment) splitAgain(s replicaState, child topology.GroupID, generation uint64) *metapb.RangeCommand {
	at := r.t.Groups[child].Bounds.Start
	op := &metapb.SplitOp{Child: uint64(child), At: &metapb.PosPB{Bucket: uint64(at.Bucket), Key: []byte(at.Key)}, Generation: generation, ConfigIndex: s.end.Index + 1}
	for _, parent := range []string{string(s.ID), "lost-1", "lost-2"} {
		op.Replicas = append(op.Replicas,
			&metapb.ChildReplica{Parent: parent, Child: string(topology.MakeReplicaID(child, mathrand.Uint64())), Voter: true})
	}
	op.Replicas[0].Drive = s.Drive[:]
	return &metapb.RangeCommand{Op: &metapb.RangeCommand_Split{Split: op}}
}

// lacksOnlyMerge reports whether a copy gets the recorded bounds by taking over a frozen range on its drive.
func (r *assessment) lacksOnlyMerge(id topology.GroupID, s replicaState) bool {
	rec, op := r.t.Groups[id], s.outlook.GetMerge()
	return op != nil && r.t.Merged(topology.GroupID(op.Right)) && s.gen+1 == rec.Generation &&
		rangestate.Bounds(s.outlook.Range.Start, s.outlook.Frozen.End) == rec.Bounds
}

// toRecordedBounds returns the commands that bring a copy to the recorded generation of its range, if it lacks splits
// or steps of merges. Below that generation, its later splits and merges would not be published.
func (r *assessment) toRecordedBounds(id topology.GroupID, s replicaState) (commands [][]byte, err error) {
	var missing []*metapb.RangeCommand
	switch recorded := r.t.Groups[id].Generation; {
	case s.outlook == nil || s.gen >= recorded:
	case r.lacksOnlyMerge(id, s):
		op := proto.CloneOf(s.outlook.Merge)
		op.ConfigIndex = s.end.Index + 1 // see multiraft.Host.Recover
		missing = append(missing, &metapb.RangeCommand{Op: &metapb.RangeCommand_Merge{Merge: op}})
	default:
		for i, child := range r.missedSplits(id, s) {
			missing = append(missing, r.splitAgain(s, child, s.gen+uint64(i)))
		}
		if f := s.outlook.Range.Frozen; f != nil { // only a thaw leads to a later generation
			missing = append(missing, &metapb.RangeCommand{Op: &metapb.RangeCommand_Thaw{Thaw: &metapb.ThawOp{Into: f.Into, IntoGeneration: f.IntoGeneration}}})
		}
		missing = append(missing, &metapb.RangeCommand{Op: &metapb.RangeCommand_SettleMerge{SettleMerge: &metapb.SettleMergeOp{Generation: recorded - 1}}})
	}
	for _, cmd := range missing {
		cmd.Version, cmd.Id = uint32(r.t.Format), make([]byte, len(storage.CommandID{}))
		_, _ = rand.Read(cmd.Id) // never fails
		b, err := cmd.MarshalVT()
		if err != nil {
			return nil, err
		}
		commands = append(commands, b)
	}
	return commands, nil
}
