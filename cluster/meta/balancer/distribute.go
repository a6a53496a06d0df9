package balancer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

const (
	reportTimeout    = 2 * time.Second
	stepTimeout      = 30 * time.Second
	swapVisibleAfter = 3 * time.Second // until the topology shows that a voter is moving
	stepsMax         = 16              // per period; they run at the same time

	// mergeSpeedup divides MergeAfter while there are too many ranges for another split, so that the remains of an
	// earlier load do not block the present one.
	mergeSpeedup = 10
)

// rangeHistory is what the leader of the system group has observed of a range.
type rangeHistory struct {
	seen    time.Time // first
	busy    time.Time // last time it was not idle; initially, seen
	idle    time.Time // last time it was idle; initially, seen
	moved   time.Time // last move or failed step
	refused time.Time // when it last could not be merged into the range before it
	size    float64   // see plan.RangeLoad
}

// loadReport is the load of a range according to the node that leads it.
type loadReport struct {
	*nodepb.RangeLoad
	node topology.NodeID
}

// distribute collects the load of all ranges, carries out the next steps, and returns how many succeeded.
func (b *Balancer) distribute(ctx context.Context, t *topology.Topology) (done int64) {
	reports := b.collect(ctx, t)
	loads, complete := b.loads(t, reports, time.Now())
	if !complete {
		return 0
	}
	steps := loads.Steps()
	steps = steps[:min(len(steps), stepsMax)]
	failures := make([]error, len(steps))
	var wg sync.WaitGroup
	for i, s := range steps {
		wg.Go(func() { failures[i] = b.send(ctx, t, reports[s.Group].node, s) })
	}
	wg.Wait()
	for i, s := range steps {
		if failures[i] != nil || s.Split == 0 && s.Merge == 0 {
			b.history[s.Group].moved = time.Now()
		}
		if s.Merge != 0 && errs.Is(failures[i], errs.Busy) {
			b.history[s.Merge].refused = time.Now() // it may keep events for a day; its other neighbor need not wait
		}
		if s.Swap != (plan.Swap{}) {
			b.swapped = time.Now()
		}
		if failures[i] == nil {
			done++
		} else if ctx.Err() == nil {
			worker.Fail(ctx, failures[i])
			b.cfg.Logger.Info("failed to adapt range to its load, will retry", "group", s.Group, "err", failures[i])
		}
	}
	return done
}

// collect asks all nodes for their load. The ranges of a node that does not respond are missing in the result.
func (b *Balancer) collect(ctx context.Context, t *topology.Topology) map[topology.GroupID]loadReport {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	all := map[topology.GroupID]loadReport{}
	var mu sync.Mutex
	add := func(node topology.NodeID, report *nodepb.LoadReport) {
		b.recordSplitOff(report.SplitOff...)
		mu.Lock()
		defer mu.Unlock()
		for _, r := range report.Ranges {
			if g := topology.GroupID(r.Group); r.Term >= all[g].GetTerm() {
				all[g] = loadReport{r, node}
			}
		}
	}
	add(b.cfg.Self, b.report())
	if len(all) == 1 && len(t.Groups) == 2 { // the only range is led here
		return all
	}
	var wg sync.WaitGroup
	for id, n := range t.Nodes {
		if b.cfg.Peer == nil || id == b.cfg.Self || n.State != topology.NodeActive {
			continue
		}
		wg.Go(func() {
			if peer, err := b.cfg.Peer(id); err == nil {
				if report, err := peer.Report(ctx, &nodepb.LoadRequest{}); err == nil {
					add(id, report)
				}
			}
		})
	}
	wg.Wait()
	return all
}

// loads updates the history and returns the input of the plan. complete is false if the load of a range is unknown.
func (b *Balancer) loads(t *topology.Topology, reports map[topology.GroupID]loadReport, now time.Time) (l *plan.Loads, complete bool) {
	maps.DeleteFunc(b.history, func(g topology.GroupID, _ *rangeHistory) bool { _, exists := t.Groups[g]; return !exists })
	l, complete = &plan.Loads{Drives: t.Drives, MayLead: b.cfg.Placer.MayLead, Threshold: b.cfg.Threshold, Cores: b.cfg.Cores}, true
	l.TwoNodes = plan.Primary(t, plan.VoterCandidates(t)) != ""
	l.Swapping = now.Sub(b.swapped) < swapVisibleAfter
	if b.turn++; !t.Paused {
		l.View, l.RangeBytes, l.Turn = b.cfg.Placer.VoterView(t), b.cfg.Ranges.BytesMax(), b.turn
	}
	b.mu.Lock()
	splitOff := maps.Clone(b.mu.splitOff)
	b.mu.Unlock()
	for id, g := range t.Groups {
		if id == topology.SystemGroup {
			continue
		}
		h := b.history[id]
		if h == nil {
			h = &rangeHistory{seen: now, busy: now, idle: now}
			b.history[id] = h
		}
		r, ok := reports[id]
		if !ok || r.Generation != g.Generation {
			complete = false
			continue
		}
		if plan.Idle(r.Peak, b.cfg.Threshold) {
			h.idle = now
		} else {
			h.busy = now
		}
		if r.Fill != 1 { // exactly 1 means that it is being counted
			h.size = r.Fill
		}
		_, byLoad := splitOff[id]
		l.Ranges = append(l.Ranges, plan.RangeLoad{
			Group: g, Leader: r.node, Writes: r.Writes, Reads: r.Reads, Divisible: r.Divisible, Fill: r.Fill, Size: h.size, Distant: r.Distant,
			InCooldown: now.Sub(h.moved) < b.cfg.Cooldown, Sustained: now.Sub(h.idle) >= b.cfg.CopyAfter,
			Held: !byLoad && now.Sub(h.seen) < b.cfg.HoldFor || now.Sub(h.refused) < b.cfg.MergeAfter,
		})
	}
	slices.SortFunc(l.Ranges, func(x, y plan.RangeLoad) int { return x.Bounds.Start.Compare(y.Bounds.Start) })
	mergeAfter := b.cfg.MergeAfter
	if l.TooManySmallRanges() {
		mergeAfter /= mergeSpeedup
	}
	for i := range l.Ranges {
		l.Ranges[i].Unused = now.Sub(b.history[l.Ranges[i].ID].busy) >= mergeAfter
	}
	return l, complete
}

// send has a step carried out by the node that leads the range.
func (b *Balancer) send(ctx context.Context, t *topology.Topology, node topology.NodeID, s plan.Step) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	req := &nodepb.LoadStep{Group: uint64(s.Group)}
	if s.Lead.ID != "" {
		next := t.Drives[s.Lead.Drive].Node
		req.Step = &nodepb.LoadStep_Lead{Lead: string(s.Lead.ID)}
		if err := b.call(ctx, node, req); err != nil {
			return err
		}
		b.cfg.Logger.Info("range leader moved", "group", s.Group, "from", node, "to", next)
		node = next
	}
	switch {
	case s.Split != 0:
		req.Step = &nodepb.LoadStep_Split{Split: s.Split}
	case s.Swap != plan.Swap{}:
		req.Step = &nodepb.LoadStep_Move{Move: &nodepb.VoterMove{From: s.Swap.From[:], To: s.Swap.To[:]}}
	case s.Merge != 0:
		req.Step = &nodepb.LoadStep_Merge{Merge: uint64(s.Merge)}
	default:
		return nil
	}
	return b.call(ctx, node, req)
}

func (b *Balancer) call(ctx context.Context, node topology.NodeID, req *nodepb.LoadStep) error {
	if node == b.cfg.Self {
		return b.execute(ctx, req)
	}
	peer, err := b.cfg.Peer(node)
	if err != nil {
		return err
	}
	_, err = peer.Step(ctx, req)
	return err
}
