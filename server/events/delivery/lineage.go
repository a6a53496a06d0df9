package delivery

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// backlog describes the events for a target that other ranges must deliver first. Holding back only their keys matters
// if they fail: their range may never get another event that could show whose fault that is.
type backlog struct {
	keys map[objectName]bool // at most pageEvents
	all  bool                // there are too many to list, so every key waits
}

// backlogs contains the targets that have a backlog.
type backlogs map[string]*backlog

// lineage is the combined response of other ranges: the range's parent, its parent and so on, as far as each one waits,
// and the ranges whose events of deleted buckets come first.
type lineage struct {
	back  backlogs // of the ancestors
	waits []waiting
	took  time.Duration
	err   error
}

// waiting is one of the range's waits, with the targets for which it has not ended.
type waiting struct {
	on   *metapb.EventsWait
	back backlogs
}

// gate says which events of a range may be sent to a target. It is read-only.
type gate struct {
	until uint64                // the highest sequence
	keys  map[objectName]uint64 // a lower one for some keys
}

func (g *gate) admits(e *entry) bool {
	if e.Seq > g.until || len(g.keys) == 0 {
		return e.Seq <= g.until
	}
	until, waits := g.keys[e.object()]
	return !waits || e.Seq <= until
}

// hold makes the events after from wait for a backlog, which may be nil.
func (g *gate) hold(b *backlog, from uint64) {
	if b == nil {
		return
	}
	if b.all {
		g.until = min(g.until, from)
		return
	}
	if g.keys == nil {
		g.keys = map[objectName]uint64{}
	}
	for key := range b.keys {
		if until, waits := g.keys[key]; !waits || from < until {
			g.keys[key] = from
		}
	}
}

// gate returns the gate of a target. Waits whose ranges have not been queried yet hold back all keys.
func (l *lineage) gate(log *metapb.EventLogRow, name string) gate {
	g := gate{until: log.Newest} // a later event may be subject to a wait that log does not show yet
	if log.WaitGroup != 0 {
		if l == nil {
			return gate{}
		}
		g.hold(l.back[name], 0)
	}
	for _, w := range log.Waits {
		if known := l.about(w); known != nil {
			g.hold(known.back[name], w.From)
		} else {
			g.until = min(g.until, w.From)
		}
	}
	return g
}

func (l *lineage) about(w *metapb.EventsWait) *waiting {
	if l != nil {
		for i := range l.waits {
			if proto.Equal(l.waits[i].on, w) {
				return &l.waits[i]
			}
		}
	}
	return nil
}

// over returns the waits that have ended for all targets, and whether the range can forget anything.
func (l *lineage) over(log *metapb.EventLogRow) (waits []*metapb.EventsWait, any bool) {
	if l == nil || (log.WaitGroup != 0 && len(l.back) > 0) {
		return nil, false
	}
	for _, w := range log.Waits {
		if known := l.about(w); known != nil && len(known.back) == 0 {
			waits = append(waits, w)
		}
	}
	return waits, log.WaitGroup != 0 || len(waits) > 0
}

// ready makes the range forget its ancestors once they hold back no target any longer. It also starts the next query of
// the ancestors when that is due.
func (o *outbox) ready(st *rangestate.EventState) error {
	if (st.Log.WaitGroup == 0 && len(st.Log.Waits) == 0) || o.asking || time.Now().Before(o.readyAt) {
		return nil
	}
	if waits, any := o.line.over(st.Log); any {
		o.readyAt = time.Now().Add(readyEvery)
		op := &metapb.EventsReadyOp{WaitSeq: st.Log.WaitSeq, Waits: waits}
		err := o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_EventsReady{EventsReady: op}})
		if errs.Is(err, errs.Conflict) {
			return nil
		}
		return err
	}
	o.asking = true
	log := st.Log
	o.wg.Go(func() {
		began := time.Now()
		l := o.query(log)
		l.took = time.Since(began)
		o.asked <- l
	})
	return nil
}

// heard processes a response of the ancestors.
func (o *outbox) heard(l lineage) {
	o.asking = false
	now := time.Now()
	o.readyAt = now.Add(max(readyEvery, readyRest*l.took))
	if l.err == nil {
		if o.line = &l; len(l.back) == 0 && !slices.ContainsFunc(l.waits, func(w waiting) bool { return len(w.back) > 0 }) {
			o.readyAt = now
		}
		return
	}
	if o.ctx.Err() == nil && !now.Before(o.warnAt) {
		o.warnAt = now.Add(readyWarn)
		o.w.cfg.Logger.Warn("cannot determine which events of ancestor ranges must be delivered first", "range", o.g, "err", l.err)
	}
}

// query asks the ranges that a range waits for. It may run concurrently with run.
func (o *outbox) query(log *metapb.EventLogRow) (l lineage) {
	states := map[topology.GroupID]*rangestate.EventState{}
	if l.back, l.err = o.backlogsOf(topology.GroupID(log.WaitGroup), log.WaitSeq, states); l.err != nil {
		return l
	}
	for _, w := range log.Waits {
		back, err := o.backlogsOf(topology.GroupID(w.Group), w.Seq, states)
		if err != nil {
			return lineage{err: err}
		}
		l.waits = append(l.waits, waiting{w, back})
	}
	return l
}

// backlogsOf returns what a range has not delivered up to seq, including the events of the ancestors that it waits for.
// states contains the ranges that were already read.
func (o *outbox) backlogsOf(g topology.GroupID, seq uint64, states map[topology.GroupID]*rangestate.EventState) (backlogs, error) {
	back := backlogs{}
	for depth := 0; g != 0; depth++ {
		if depth == waitDepth {
			return nil, errs.Newf(errs.Corrupt, "delivery", "", "range %d waits for more than %d ancestors", o.g, waitDepth)
		}
		if states[g] == nil {
			ctx, cancel := context.WithTimeout(o.ctx, readyTimeout)
			s, err := o.w.state(ctx, g)
			cancel()
			if err != nil {
				return nil, err
			}
			states[g] = &s
		}
		for _, t := range states[g].Targets {
			if t.Row.Queued == 0 || t.Row.Cursor >= seq {
				continue
			}
			if back[t.Name] == nil {
				back[t.Name] = &backlog{keys: map[objectName]bool{}}
			}
			if err := o.addKeys(back[t.Name], g, t, seq); err != nil {
				return nil, err
			}
		}
		g, seq = topology.GroupID(states[g].Log.WaitGroup), states[g].Log.WaitSeq
	}
	return back, nil
}

// addKeys adds the events up to seq that a range has queued for a target, if one page contains all of them.
func (o *outbox) addKeys(b *backlog, g topology.GroupID, t rangestate.EventTarget, seq uint64) error {
	if b.all {
		return nil
	}
	ctx, cancel := context.WithTimeout(o.ctx, readyTimeout)
	defer cancel()
	page, err := o.w.page(ctx, g, pageOf(t.Name, t.Row.Cursor, int(min(t.Row.Queued, pageEvents))))
	if err != nil {
		return err
	}
	for _, it := range page.Items {
		if it.Seq <= seq {
			b.keys[objectOf(it.Row)] = true
		}
	}
	complete := !page.More || page.Next >= seq || uint64(len(page.Items)) == t.Row.Queued
	if !complete || len(b.keys) > pageEvents {
		*b = backlog{all: true}
	}
	return nil
}
