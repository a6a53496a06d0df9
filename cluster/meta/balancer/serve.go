package balancer

import (
	"context"
	"slices"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// server reports the load of this node and carries out steps, for the leader of the system group.
type server struct {
	nodepb.UnsafeLoadServer
	b *Balancer
}

// Server returns the service for other nodes.
func (b *Balancer) Server() nodepb.LoadServer { return server{b: b} }

func (s server) Report(_ context.Context, req *nodepb.LoadRequest) (*nodepb.LoadReport, error) {
	if !req.RoundTrips || s.b.cfg.RoundTrip == nil {
		return s.b.report(), nil
	}
	out := &nodepb.LoadReport{RoundTripsNs: map[string]int64{}}
	for n, trip := range s.b.ownTrips(s.b.cfg.Placer.Topology()) {
		out.RoundTripsNs[string(n)] = int64(trip)
	}
	return out, nil
}

func (s server) Step(ctx context.Context, step *nodepb.LoadStep) (*nodepb.LoadStepAnswer, error) {
	return &nodepb.LoadStepAnswer{}, s.b.execute(ctx, step)
}

// report returns the load of the ranges that this node has led for two periods, and still leads.
func (b *Balancer) report() *nodepb.LoadReport {
	t, out := b.cfg.Placer.Topology(), &nodepb.LoadReport{}
	for _, g := range b.cfg.Host.Status() {
		m := b.measurementOf(g.Group)
		if m == nil || m.periods < 2 || !g.Local || g.Term != m.term {
			continue
		}
		low, high := &m.earlier, &m.later
		if low.load() > high.load() {
			low, high = high, low
		}
		_, divisible := plan.SplitKey(m.earlier.samples, m.later.samples, 0.5)
		out.Ranges = append(out.Ranges, &nodepb.RangeLoad{
			Group: uint64(g.Group), Term: m.term, Generation: m.generation, Writes: low.writes, Reads: low.reads, Peak: high.load(),
			Divisible: divisible, Fill: b.cfg.Ranges.Fill(g.Group), Distant: b.distant(t, g.Group),
		})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for g := range b.mu.splitOff {
		if _, exists := t.Groups[g]; exists {
			out.SplitOff = append(out.SplitOff, uint64(g))
		}
	}
	return out
}

// execute changes a range that is led here. Conflict: the step was planned for a state that has changed.
func (b *Balancer) execute(ctx context.Context, req *nodepb.LoadStep) error {
	g := topology.GroupID(req.Group)
	switch step := req.Step.(type) {
	case *nodepb.LoadStep_Split:
		return b.split(ctx, g, step.Split)
	case *nodepb.LoadStep_Lead:
		if slices.ContainsFunc(b.cfg.Host.Status(), func(s multiraft.GroupStatus) bool { return s.Group == g && s.SendsSnapshot }) {
			return errs.New(errs.Busy, "balancer", "", "a replica is catching up, and would start again with another leader")
		}
		return b.cfg.Host.TransferLeader(ctx, g, topology.ReplicaID(step.Lead))
	case *nodepb.LoadStep_Move:
		from, to := step.Move.GetFrom(), step.Move.GetTo()
		if size := len(storage.DriveID{}); len(from) != size || len(to) != size {
			return errs.New(errs.InvalidArgument, "balancer", "", "not a drive ID")
		}
		b.cfg.Placer.MoveVoter(g, plan.Swap{From: storage.DriveID(from), To: storage.DriveID(to)})
		return nil
	case *nodepb.LoadStep_Merge:
		groups := b.cfg.Placer.Topology().Groups
		if next, ok := groups[topology.GroupID(step.Merge)]; !ok || next.Bounds.Start != groups[g].Bounds.End {
			return errs.New(errs.Conflict, "balancer", "", "the ranges are no longer adjacent")
		}
		return b.cfg.Ranges.Merge(ctx, g)
	}
	return errs.New(errs.NotImplemented, "balancer", "", "unknown step: the caller runs a newer release")
}

// split splits a range so that it keeps about the given share of its load.
func (b *Balancer) split(ctx context.Context, g topology.GroupID, share float64) error {
	m := b.measurementOf(g)
	if m == nil || m.generation != b.cfg.Placer.Topology().Groups[g].Generation {
		return errs.New(errs.Conflict, "balancer", "", "the range has changed since it was measured")
	}
	at, ok := plan.SplitKey(m.earlier.samples, m.later.samples, share)
	if !ok {
		return errs.New(errs.Conflict, "balancer", "", "no key divides the load")
	}
	child, err := b.cfg.Ranges.Split(ctx, g, at)
	if err == nil {
		b.recordSplitOff(uint64(child))
	}
	return err
}
