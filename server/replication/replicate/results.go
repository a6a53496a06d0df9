package replicate

import (
	"context"
	"strings"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/retry"
)

// flushDelay is how long results are collected for one command, unless they already fill a good part of it.
const flushDelay = 50 * time.Millisecond

// resultBuffer collects what a sender has to record in its queue.
type resultBuffer struct {
	mu       sync.Mutex
	op       *metapb.SettleEntriesOp // the next command
	dirty    bool                    // op has something to record
	writing  bool
	problem  string // for QueueRow.error
	reported bool   // problem is valid
	state    *sitepb.BucketState
	busy     map[uint64]bool // entries that are being sent, or whose result is not recorded yet
	wake     chan struct{}
	capacity slots // one holder for each entry in op
}

func (s *resultBuffer) init() {
	s.op, s.busy = &metapb.SettleEntriesOp{}, map[uint64]bool{}
	s.wake, s.capacity = make(chan struct{}, 1), make(slots, rangestate.EntriesMax)
}

// claim reports whether an entry is free to be sent, and marks it as busy until its result is recorded.
func (s *resultBuffer) claim(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.busy[seq]
	s.busy[seq] = true
	return !was
}

func (s *resultBuffer) unclaim(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, seq)
}

// isFlushed reports whether everything is recorded.
func (s *resultBuffer) isFlushed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.dirty && !s.writing
}

// add adds one entry to the next command. It waits while that is full, and returns false if ctx ends first.
func (s *resultBuffer) add(ctx context.Context, one func(*metapb.SettleEntriesOp)) bool {
	if !s.capacity.acquire(ctx) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	one(s.op)
	s.dirty = true
	signal(s.wake)
	return true
}

// finish records the results of changes.
func (s *resultBuffer) finish(ctx context.Context, changes []*Change) {
	for _, c := range changes {
		if c.Err != nil && isHeld(c.QueueEntry) && failureText(c) == c.Error { // recording it again could undo a release
			s.unclaim(c.seq)
			continue
		}
		s.add(ctx, func(op *metapb.SettleEntriesOp) {
			if c.Err == nil {
				op.Done = append(op.Done, c.seq)
			} else {
				op.Failed = append(op.Failed, &metapb.FailedEntry{Seq: c.seq, Error: failureText(c)})
			}
		})
	}
}

// errorText returns an error as a queue stores it: short, and safe to print although another site may have written it.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	text := site.Explain(err)
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), rangestate.ErrorBytesMax/2)], "?"))
}

// recordProblem records why nothing can be sent, or with nil that the destination works.
func (d *sender) recordProblem(err error) {
	text := errorText(err)
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.queue.Load().GetError()
	if d.reported {
		before = d.problem
	}
	d.problem, d.reported = text, true
	switch {
	case text == before:
		return
	case before == "":
		d.svc.cfg.Logger.Warn("replication interrupted, will retry", "destination", d.id.destination, "err", text)
	case text == "":
		d.svc.cfg.Logger.Info("replication resumed", "destination", d.id.destination)
	}
	d.dirty = true
	signal(d.wake)
}

// recordDestinationState records the state of the destination, before any result that came with it.
func (d *sender) recordDestinationState(state *sitepb.BucketState) {
	if state.GetMark() == "" || len(state.Mark) > rangestate.ErrorBytesMax {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.queue.Load().GetMark()
	if d.state != nil {
		before = d.state.Mark
	}
	if d.state = state; state.Mark != before {
		d.dirty = true
		signal(d.wake)
	}
}

// flushResults writes the collected results to the queue until ctx ends. Results that are lost then are sent again.
func (d *sender) flushResults(ctx context.Context) {
	for {
		select {
		case <-d.wake:
		case <-ctx.Done():
			return
		}
		if len(d.capacity) < cap(d.capacity)/4 && !retry.Sleep(ctx, flushDelay) {
			return
		}
		op := d.nextCommand()
		if op == nil {
			continue
		}
		for range len(op.Done) + len(op.Failed) + len(op.Late) {
			d.capacity.release()
		}
		for {
			if _, err := d.svc.cfg.Meta.DoGroup(ctx, d.id.group, &metapb.RangeCommand{Op: &metapb.RangeCommand_SettleEntries{SettleEntries: op}}); err == nil {
				break
			}
			if !retry.Sleep(ctx, time.Second) {
				return
			}
		}
		d.recorded(op)
	}
}

// nextCommand returns the next command, or nil if there is nothing to record.
func (d *sender) nextCommand() *metapb.SettleEntriesOp {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.dirty {
		return nil
	}
	op := d.op
	d.op, d.dirty, d.writing = &metapb.SettleEntriesOp{}, false, true
	op.Bucket, op.Destination, op.Error = uint64(d.id.bucket), d.id.destination, d.problem
	if !d.reported {
		op.Error = d.queue.Load().GetError()
	}
	if d.state != nil {
		op.Mark, op.Site = d.state.Mark, uint32(storage.SiteOf(d.state.Store))
	}
	return op
}

func (s *resultBuffer) recorded(op *metapb.SettleEntriesOp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writing = false
	for _, seq := range op.Done {
		delete(s.busy, seq)
	}
	for _, f := range op.Failed {
		delete(s.busy, f.Seq)
	}
}
