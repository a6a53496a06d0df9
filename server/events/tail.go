package events

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/server/events/delivery"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// How often a tail at the end checks for new events, and how often it then reports its position.
const (
	tailPauseMin = 100 * time.Millisecond
	tailPauseMax = time.Second
	tailKeep     = 5 * time.Second
)

// TailQuery selects the events to read.
type TailQuery struct {
	Bucket string // empty: all
	From   string // a position, a time (RFC 3339), "begin" (the oldest retained event) or "now" (also if empty)
	Follow bool   // continue at the end; otherwise, stop at the newest event at the start
}

// Tail calls fn with the events of a bucket, or of all buckets, from a position. The events of each key are in order.
// With Follow, it continues until ctx ends, and every few seconds returns a line that contains only a position. An
// error from fn ends it. Each line's position is after its event. Errors: NoSuchBucket, InvalidArgument.
func (e *Events) Tail(ctx context.Context, q TailQuery, fn func(*status.EventLine) error) error {
	m := &eventMerge{meta: e.meta}
	if q.Bucket != "" {
		b, err := e.cfg.Meta.BucketNamed(ctx, q.Bucket)
		if err != nil {
			return err
		}
		m.query.Bucket = storage.BucketID(b.Id)
	}
	if err := e.from(ctx, m, q.From); err != nil {
		return err
	}
	if q.Follow { // a reader that waits for the first event can continue from this position
		if err := fn(&status.EventLine{Position: m.at.String()}); err != nil {
			return err
		}
	} else {
		var err error
		if m.ends, err = m.now(ctx); err != nil {
			return err
		}
	}
	return e.tail(ctx, m, q.Follow, fn)
}

func (e *Events) tail(ctx context.Context, m *eventMerge, follow bool, fn func(*status.EventLine) error) error {
	told, last := false, time.Now()
	backoff := retry.Backoff{Min: tailPauseMin, Max: tailPauseMax}
	for {
		n, err := m.round(ctx, func(g topology.GroupID, it *rangestate.EventItem) error {
			if err := tellLost(m, &told, fn); err != nil {
				return err
			}
			return fn(lineOf(m, g, it))
		})
		if err == nil {
			err = tellLost(m, &told, fn)
		}
		switch {
		case err != nil && (!follow || !passing(err)):
			return err
		case n > 0:
			last = time.Now()
			backoff.Reset()
			continue
		case !follow:
			return nil
		case time.Since(last) >= tailKeep:
			last = time.Now()
			if err := fn(&status.EventLine{Position: m.at.String()}); err != nil {
				return err
			}
		}
		if !backoff.Wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

// passing reports whether an error is likely to be temporary.
func passing(err error) bool {
	switch errs.KindOf(err) {
	case errs.NotLeader, errs.Unavailable, errs.Busy, errs.Timeout:
		return true
	}
	return false
}

// tellLost reports once that events were lost.
func tellLost(m *eventMerge, told *bool, fn func(*status.EventLine) error) error {
	if !m.lost || *told {
		return nil
	}
	*told = true
	return fn(&status.EventLine{Lost: true})
}

// lineOf converts an event to a line.
func lineOf(m *eventMerge, g topology.GroupID, it *rangestate.EventItem) *status.EventLine {
	return &status.EventLine{Position: m.behind(g, it).String(), Target: it.Row.Target, Bridge: it.Row.Bridge, Event: recordOf(it)}
}

// recordOf returns S3's record of an event.
func recordOf(it *rangestate.EventItem) json.RawMessage {
	var message struct{ Records []json.RawMessage }
	if err := json.Unmarshal(delivery.Event(*it).Records(it.Row.Rule), &message); err != nil || len(message.Records) != 1 {
		return json.RawMessage("null") // impossible: it was encoded just now
	}
	return message.Records[0]
}

// clockSkew is how far the clock of a client may be ahead.
const clockSkew = time.Minute

// from sets the start of a merge. InvalidArgument: this store has no such position.
func (e *Events) from(ctx context.Context, m *eventMerge, from string) error {
	switch from {
	case "", "now":
		return m.begin(ctx, func(_ rangestate.Reader, st *rangestate.EventState) (uint64, error) { return st.Log.GetNewest(), nil })
	case "begin":
		return m.begin(ctx, func(_ rangestate.Reader, st *rangestate.EventState) (uint64, error) { return st.Log.GetTrimmed(), nil })
	}
	at, err := time.Parse(time.RFC3339, from)
	if err != nil {
		if m.at, err = ParsePosition(from); err != nil {
			return err
		}
		return m.known(ctx)
	}
	now := e.cfg.Now()
	if at.After(now.Add(clockSkew)) {
		return errs.Newf(errs.InvalidArgument, "events", "", "the time %s is in the future: it is %s here; for what happens from now on give now", from, now.UTC().Format(time.RFC3339))
	}
	kept := now.Add(-e.cfg.Retention)
	return m.begin(ctx, func(r rangestate.Reader, st *rangestate.EventState) (uint64, error) {
		if len(st.Merged) > 0 && at.Before(kept) {
			m.lost = true
		}
		seq, err := before(r, st, at.UnixMilli())
		if err != nil || st.Log.GetTrimmed() == 0 || seq > st.Log.GetTrimmed() {
			return seq, err
		}
		// All events that are left are later than that time. Earlier ones were removed because of their age or because there
		// were too many.
		if at.Before(kept) || st.Log.GetBytes() > uint64(e.cfg.RetainBytes)/2 {
			m.lost = true
		}
		return seq, nil
	})
}

// known rejects a position that names events that do not exist yet. Otherwise, new events with those sequences would be
// skipped silently. If a range cannot be read quickly, known does not check it or the following ones.
func (m *eventMerge) known(ctx context.Context) error {
	for _, g := range m.meta.AllRanges() {
		if m.at[g] == 0 {
			continue
		}
		newest, err := m.newest(ctx, g)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case passing(err) || errors.Is(err, context.DeadlineExceeded):
			return nil
		case err != nil:
			return err
		case newest > 0 && m.at[g] > newest:
			return errs.New(errs.InvalidArgument, "events", "", "the position is of another store, or of one that was recreated")
		}
	}
	return nil
}

// newest returns the sequence of a range's newest event, unless reading it takes too long.
func (m *eventMerge) newest(ctx context.Context, g topology.GroupID) (seq uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, sumsTimeout)
	defer cancel()
	err = m.meta.Read(ctx, g, func(r rangestate.Reader) error {
		st, err := r.EventState()
		seq = st.Log.GetNewest()
		return err
	})
	return seq, unlessMerged(err)
}

// now returns the current ends of all outboxes.
func (m *eventMerge) now(ctx context.Context) (Position, error) {
	ends := Position{}
	for _, g := range m.meta.AllRanges() {
		err := m.meta.Read(ctx, g, func(r rangestate.Reader) error {
			st, err := m.state(r)
			ends[g] = st.Log.GetNewest()
			return err
		})
		if unlessMerged(err) != nil {
			return nil, err
		}
	}
	return ends, nil
}
