package events

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events/delivery"
	"cairn/server/events/target"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// ReplayQuery selects the events to send again.
type ReplayQuery struct {
	Target string
	From   string // as in TailQuery; empty means "begin"
	Bucket string // empty: all
	Dead   bool   // dead letters instead of retained events; each is deleted once the target has accepted it
}

// Limits for sending.
const (
	replayBatch = 100
	replayTries = 6 // consecutive attempts for a batch without any progress
	replayPause = time.Second
	replayLater = time.Minute // the longest pause that the target can ask for
	deadPage    = 200
)

// Replay sends retained events to a target again, directly from this process and in order, up to the newest event at
// its start. Events that are delivered in the meantime may arrive in between. It calls progress, if not nil, after each
// batch, and returns its progress, even with an error. Errors: NotFound (no such target), NoSuchBucket,
// InvalidArgument, InvalidRequest (the target fails, and why).
func (e *Events) Replay(ctx context.Context, q ReplayQuery, progress func(status.ReplayProgress)) (p status.ReplayProgress, err error) {
	t, err := e.target(ctx, q.Target)
	if err != nil {
		return p, err
	}
	m := &eventMerge{meta: e.meta, limit: replayBatch, query: rangestate.EventQuery{Target: t.Name}}
	if q.Bucket != "" {
		b, err := e.cfg.Meta.BucketNamed(ctx, q.Bucket)
		if err != nil {
			return p, err
		}
		m.query.Bucket = storage.BucketID(b.Id)
	}
	open, err := e.cfg.Opener.Open(t)
	if err != nil {
		return p, err
	}
	if open == nil {
		return p, errs.New(errs.InvalidArgument, "events", t.Name, "a target of this kind is sent nothing: read its events with 'cairn events tail'")
	}
	defer open.Close()
	r := newReplay(e, t, open, progress)
	if q.Dead {
		r.deadLetters = true
		if err = r.dead(ctx, m.query.Bucket); err == nil && r.p.Sent == 0 && r.failure != nil {
			err = errs.Newf(errs.InvalidRequest, "replay", t.Name, "the target has accepted no dead letter, and all are kept: %v", r.failure)
		}
	} else {
		if q.From == "" {
			q.From = "begin"
		}
		if err = e.from(ctx, m, q.From); err == nil {
			err = r.kept(ctx, m)
		}
	}
	return r.p, err
}

// replay is a replay in progress.
type replay struct {
	e        *Events
	row      *metapb.SysTarget
	to       target.Target
	name     string // unique to this replay
	progress func(status.ReplayProgress)
	p        status.ReplayProgress

	deadLetters bool
	failure     error // the latest one of a dead letter that may be the target's own
}

func newReplay(e *Events, row *metapb.SysTarget, to target.Target, progress func(status.ReplayProgress)) *replay {
	return &replay{e: e, row: row, to: to, name: strings.ToLower(rand.Text()), progress: progress}
}

// kept sends the events that the outboxes retain.
func (r *replay) kept(ctx context.Context, m *eventMerge) (err error) {
	if m.ends, err = m.now(ctx); err != nil {
		return err
	}
	var batch []target.Message
	var at Position // after the batch
	send := func() error {
		_, err := r.send(ctx, batch)
		if err != nil {
			return err
		}
		batch = batch[:0]
		r.tell(at, m.lost)
		return nil
	}
	for {
		n, err := m.round(ctx, func(g topology.GroupID, it *rangestate.EventItem) error {
			batch = append(batch, r.message(*it))
			if len(batch) < replayBatch {
				return nil
			}
			at = m.behind(g, it)
			return send()
		})
		if err != nil {
			return err
		}
		if n == 0 {
			at = m.at
			return send()
		}
	}
}

// message returns an event as a message that marks it as a repetition.
func (r *replay) message(it rangestate.EventItem) target.Message {
	m := delivery.Message(it, r.row)
	m.Replay = r.name
	return m
}

// tell reports the progress.
func (r *replay) tell(at Position, lost bool) {
	if at != nil {
		r.p.Position = at.String()
	}
	r.p.Lost = r.p.Lost || lost
	if r.progress != nil {
		r.progress(r.p)
	}
}

// send sends messages in order, and returns the indexes of those that it has skipped. After a failure, it sends them
// one by one, because any message of a request can be the cause.
//
// A dead letter that fails is skipped, since it stays stored. Another event is retried for half a minute, and then
// skipped only if the target accepts a later one, or has rejected it permanently. Nothing is skipped for an unreachable target.
func (r *replay) send(ctx context.Context, batch []target.Message) (refused map[int]bool, err error) {
	refused = map[int]bool{}
	for at, size, tries := 0, len(batch), 0; at < len(batch); {
		part := batch[at:min(at+size, len(batch))]
		acked, err := r.to.Send(ctx, part)
		if acked = min(max(acked, 0), len(part)); acked > 0 {
			tries = 0
		}
		at += acked
		r.p.Sent += int64(acked)
		if acked == len(part) {
			continue
		}
		if ctx.Err() != nil {
			return refused, context.Cause(ctx)
		}
		size, tries, err = 1, tries+1, cmp.Or(err, errors.New("it accepts nothing and gives no reason"))
		pause := target.Wait(err, replayLater)
		switch {
		case errors.As(err, new(*target.Rejected)):
		case r.deadLetters && !target.Unreachable(err) && ((len(part) == 1 && pause == 0) || tries >= replayTries):
			r.failure = err
		case tries < replayTries:
			if !retry.Sleep(ctx, max(retry.Delay(replayPause, time.Minute, tries), pause)) {
				return refused, context.Cause(ctx)
			}
			continue
		case !r.failsAlone(ctx, batch[at:]):
			const text = "the target fails: %v; continue from the last position when it works again"
			return refused, errs.Newf(errs.InvalidRequest, "replay", r.row.Name, text, err)
		}
		refused[at] = true
		at, tries = at+1, 0
		r.p.Refused++
	}
	return refused, nil
}

// failsAlone reports whether the target accepts a message of another key, and still rejects the first one afterwards.
// That other message will be sent twice.
func (r *replay) failsAlone(ctx context.Context, batch []target.Message) bool {
	tried := map[string]bool{}
	for i, m := range batch {
		name := m.Bucket + "/" + m.Key
		if i > 0 && !tried[name] && len(tried) <= replayTries {
			if n, _ := r.to.Send(ctx, batch[i:i+1]); n > 0 {
				n, _ = r.to.Send(ctx, batch[:1])
				return n == 0
			}
		}
		tried[name] = true
	}
	return false
}

// dead sends the dead letters of all ranges again, and deletes those that the target accepts.
func (r *replay) dead(ctx context.Context, bucket storage.BucketID) error {
	for _, g := range r.e.meta.AllRanges() {
		for after := uint64(0); ; {
			page, err := r.e.deadPage(ctx, g, r.row.Name, after, deadPage)
			if err != nil {
				return err
			}
			if len(page) == 0 {
				break
			}
			after = page[len(page)-1].Seq
			if err := r.deadSome(ctx, g, page, bucket); err != nil {
				return err
			}
		}
	}
	return nil
}

// deadSome sends dead letters of one range.
func (r *replay) deadSome(ctx context.Context, g topology.GroupID, page []rangestate.DeadEvent, bucket storage.BucketID) error {
	var seqs []uint64
	var batch []target.Message
	for _, d := range page {
		if row := d.Row.GetEvent(); row != nil && (bucket == 0 || row.Bucket == uint64(bucket)) {
			seqs = append(seqs, d.Seq)
			batch = append(batch, r.message(rangestate.EventItem{Seq: d.Seq, Row: row}))
		}
	}
	before := r.p.Sent + r.p.Refused
	refused, err := r.send(ctx, batch)
	done := int(r.p.Sent + r.p.Refused - before) // even after an error: accepted events must not be sent again
	op := &metapb.DropDeadEventsOp{Target: r.row.Name}
	for i := range done {
		if !refused[i] {
			op.Seqs = append(op.Seqs, seqs[i])
		}
	}
	if len(op.Seqs) > 0 {
		_, derr := r.e.meta.Propose(context.WithoutCancel(ctx), g, &metapb.RangeCommand{Op: &metapb.RangeCommand_DropDeadEvents{DropDeadEvents: op}})
		err = errors.Join(err, derr)
	}
	r.tell(nil, false)
	return err
}

// deadPage returns dead letters of a range that follow a sequence.
func (e *Events) deadPage(
	ctx context.Context, g topology.GroupID, name string, after uint64, limit int,
) (page []rangestate.DeadEvent, err error) {
	err = e.meta.Read(ctx, g, func(v rangestate.Reader) (err error) {
		page, err = v.DeadEvents(name, after, limit)
		return err
	})
	return page, unlessMerged(err)
}

// DeadEvents calls fn with up to max dead letters of a target, or of all targets, including removed ones. An error from
// fn ends it. NotFound: neither the target nor any dead letters exist.
func (e *Events) DeadEvents(ctx context.Context, name string, max int, fn func(*status.DeadEvent) error) error {
	names, err := e.withDead(ctx)
	if err != nil {
		return err
	}
	if name != "" {
		if !slices.Contains(names, name) {
			_, err := e.target(ctx, name) // the target has no dead letters, or does not exist
			return err
		}
		names = []string{name}
	}
	for _, name := range names {
		for _, g := range e.meta.AllRanges() {
			for after := uint64(0); max > 0; {
				page, err := e.deadPage(ctx, g, name, after, min(max, deadPage))
				if err != nil {
					return err
				}
				for _, d := range page {
					line := &status.DeadEvent{
						Target: name, At: time.UnixMilli(d.Row.AtMs).UTC(), Error: d.Row.Error, Event: recordOf(&rangestate.EventItem{Seq: d.Seq, Row: orNone(d.Row.Event)}),
					}
					if err := fn(line); err != nil {
						return err
					}
					after = d.Seq
				}
				if max -= len(page); len(page) == 0 {
					break
				}
			}
		}
	}
	return nil
}

// withDead returns the names of all targets with dead letters, including removed targets. Unavailable: a range cannot
// be read.
func (e *Events) withDead(ctx context.Context) (names []string, err error) {
	s, partial := e.sums(ctx, false, 0)
	if partial != "" {
		return nil, errs.New(errs.Unavailable, "events", "", partial)
	}
	for name, l := range s.loads {
		if l.DeadKept > 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

func orNone(row *metapb.EventRow) *metapb.EventRow {
	if row == nil {
		return &metapb.EventRow{}
	}
	return row
}
