package events

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Limits for the status of single buckets, and for the rows read in one step.
const (
	eventBucketsMax   = 10_000 // rows, one for each pair of bucket and target
	eventCountersPage = 1000
)

// Limits for reading the sums of all ranges: how many at the same time, and how long for each, so that a range without
// a leader does not hide the others.
const (
	sumsAtOnce  = 8
	sumsTimeout = 2 * time.Second
)

// eventSums adds up the event counts of ranges. Several ranges can be added at the same time.
type eventSums struct {
	mu          sync.Mutex // held while adding
	loads       map[string]*status.EventLoad
	counters    map[eventCounterKey]*metapb.EventCounterRow // at most countersMax
	countersMax int
	more        bool // there were more
	rows, bytes int64
	nowMS       int64
}

type eventCounterKey struct {
	bucket storage.BucketID
	target string
}

func newEventSums(now time.Time, countersMax int) *eventSums {
	return &eventSums{
		loads: map[string]*status.EventLoad{}, counters: map[eventCounterKey]*metapb.EventCounterRow{}, countersMax: countersMax, nowMS: now.UnixMilli(),
	}
}

func (s *eventSums) load(name string) *status.EventLoad {
	l := s.loads[name]
	if l == nil {
		l = &status.EventLoad{Target: name}
		s.loads[name] = l
	}
	return l
}

// addState adds a range's queues.
func (s *eventSums) addState(st *rangestate.EventState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rows += int64(st.Log.GetRows())
	s.bytes += int64(st.Log.GetBytes())
	for _, t := range st.Targets {
		l := s.load(t.Name)
		l.Queued += int64(t.Row.Queued)
		l.QueuedBytes += int64(t.Row.QueuedBytes)
		l.DeadKept += int64(t.Row.Dead)
		l.Held = l.Held || t.Row.Held
		if t.Row.Queued > 0 {
			l.OldestSeconds = max(l.OldestSeconds, float64(s.nowMS-t.Row.OldestMs)/1000)
		}
	}
}

// addCounters adds counters of a range.
func (s *eventSums) addCounters(counters []rangestate.EventCounter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range counters {
		l := s.load(k.Target)
		l.Delivered += k.Row.Delivered
		l.Dead += k.Row.Dead
		l.Dropped += k.Row.Dropped
		key := eventCounterKey{k.Bucket, k.Target}
		sum := s.counters[key]
		if sum == nil {
			if len(s.counters) >= s.countersMax {
				s.more = true
				continue
			}
			sum = &metapb.EventCounterRow{}
			s.counters[key] = sum
		}
		sum.Queued += k.Row.Queued
		sum.QueuedBytes += k.Row.QueuedBytes
		sum.Delivered += k.Row.Delivered
		sum.Dead += k.Row.Dead
		sum.Dropped += k.Row.Dropped
	}
}

// read adds the numbers of a range. Without counters, it adds only the queues.
func (s *eventSums) read(ctx context.Context, meta outboxes, g topology.GroupID, counters bool) error {
	var st rangestate.EventState
	err := meta.Read(ctx, g, func(r rangestate.Reader) (err error) {
		st, err = r.EventState()
		return err
	})
	if err != nil {
		return err
	}
	s.addState(&st)
	for after := (*rangestate.EventCounter)(nil); counters; {
		var page []rangestate.EventCounter
		var next *rangestate.EventCounter
		err := meta.Read(ctx, g, func(r rangestate.Reader) (err error) {
			page, next, err = r.EventCounters(after, eventCountersPage)
			return err
		})
		if err != nil {
			return err
		}
		s.addCounters(page)
		if after = next; next == nil {
			break
		}
	}
	return nil
}

// readAll adds the numbers of all ranges. It leaves out ranges that cannot be read in time, and partial names them.
func (s *eventSums) readAll(ctx context.Context, meta outboxes, counters bool) (partial string) {
	all := meta.AllRanges()
	why := make([]string, len(all)) // empty: the range was read
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(sumsAtOnce, len(all)) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(all); i = int(next.Add(1)) - 1 {
				ctx, cancel := context.WithTimeoutCause(ctx, sumsTimeout, fmt.Errorf("no response within %s", sumsTimeout))
				if err := s.read(ctx, meta, all[i], counters); err != nil {
					why[i] = fmt.Sprintf("range %d: %s", all[i], reason(ctx, err))
				}
				cancel()
			}
		})
	}
	wg.Wait()
	why = slices.DeleteFunc(why, func(text string) bool { return text == "" })
	switch len(why) {
	case 0:
		return ""
	case 1:
		return why[0]
	}
	return fmt.Sprintf("%d of %d ranges, as %s", len(why), len(all), why[0])
}

// sums returns the sums of all ranges, with counters for up to countersMax pairs of bucket and target, or without any.
func (e *Events) sums(ctx context.Context, counters bool, countersMax int) (s *eventSums, partial string) {
	s = newEventSums(e.cfg.Now(), countersMax)
	return s, s.readAll(ctx, e.meta, counters)
}

// Status returns the progress of the store's events, and the nodes' status of the targets.
func (e *Events) Status(ctx context.Context) (status.Events, error) {
	all, err := e.meta.Targets(ctx)
	if err != nil {
		return status.Events{}, err
	}
	sums, partial := e.sums(ctx, true, eventBucketsMax)
	out := status.Events{Kept: sums.rows, Bytes: sums.bytes, More: sums.more, Partial: partial}
	for _, t := range all {
		sums.load(t.Name).Kind = t.Kind
	}
	for _, l := range sums.loads {
		out.Targets = append(out.Targets, *l)
	}
	if out.Buckets, err = e.byBucket(ctx, sums); err != nil {
		return out, err
	}
	out.Workers = e.cfg.Nodes.EventWorkers(ctx)
	diagnose(out.Targets, out.Workers)
	out.Sort()
	return out, nil
}

// byBucket returns the sums for each pair of bucket and target, with the buckets' names. Deleted buckets no longer have
// a name.
func (e *Events) byBucket(ctx context.Context, s *eventSums) (out []status.BucketLoad, err error) {
	names := map[storage.BucketID]string{}
	for k := range s.counters {
		names[k.bucket] = fmt.Sprintf("(deleted %d)", k.bucket)
	}
	err = e.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		for id := range names {
			b, err := r.BucketByID(id)
			if err == nil {
				names[id] = b.Name
			} else if !errs.Is(err, errs.NoSuchBucket) {
				return err
			}
		}
		return nil
	})
	for k, row := range s.counters {
		out = append(out, status.BucketLoad{
			Bucket: names[k.bucket], Target: k.target, Queued: row.Queued, QueuedBytes: row.QueuedBytes, Delivered: row.Delivered, Dead: row.Dead, Dropped: row.Dropped,
		})
	}
	return out, err
}

// WorkersHere returns what this process has done for each target.
func (e *Events) WorkersHere() (out []status.EventWorker) {
	w := e.worker.Load()
	if w == nil {
		return nil
	}
	when := func(t time.Time) *time.Time {
		if t.IsZero() {
			return nil
		}
		t = t.UTC()
		return &t
	}
	for _, t := range w.Status() {
		row := status.EventWorker{Node: e.cfg.Node, Target: t.Name, Delivered: t.Delivered, Failed: t.Failed, Error: t.LastError}
		if t.LastError != "" {
			row.At, row.Retry = when(t.LastAt), when(t.Retry)
		}
		if f := t.Oldest; f != nil {
			row.Oldest = &status.FailingEvent{Bucket: f.Bucket, Key: f.Key, Time: time.UnixMilli(f.TimeMS).UTC(), Error: f.Error}
		}
		row.Busy, row.DropReason = t.Busy, t.DropReason
		out = append(out, row)
	}
	return out
}

// WaitingHere returns the queues of the ranges that are led here, by target. It reads only local data, so it costs
// little.
func (e *Events) WaitingHere(ctx context.Context) []status.EventLoad {
	s := newEventSums(e.cfg.Now(), 0)
	for _, g := range e.meta.Led() {
		_ = s.read(ctx, e.meta, g, false) // the range is no longer led here, or soon will not be
	}
	out := status.Events{}
	for _, l := range s.loads {
		out.Targets = append(out.Targets, *l)
	}
	diagnose(out.Targets, e.WorkersHere())
	out.Sort()
	return out.Targets
}

// lagShown is how long events must have waited for a working target before the status calls it slow.
const lagShown = 10 * time.Second

// diagnose adds to the targets what the nodes know about their delays and losses.
func diagnose(loads []status.EventLoad, workers []status.EventWorker) {
	for i := range loads {
		l, busy, failing := &loads[i], false, false
		for _, w := range workers {
			if w.Target != l.Target {
				continue
			}
			if w.Oldest != nil && l.Queued > 0 && (l.Oldest == nil || w.Oldest.Time.Before(l.Oldest.Time)) {
				l.Oldest = w.Oldest
			}
			l.DropReason = cmp.Or(l.DropReason, w.DropReason)
			busy, failing = busy || w.Busy, failing || w.Error != ""
		}
		l.Slow = busy && !failing && l.Oldest == nil && l.OldestSeconds >= lagShown.Seconds()
	}
}

// Counts returns the totals for all events of the store since its creation: by target, and by bucket and target. It
// returns no buckets if there are more than max such rows. Unavailable: a range cannot be read.
func (e *Events) Counts(ctx context.Context, max int) ([]status.EventLoad, []status.BucketLoad, error) {
	s, partial := e.sums(ctx, true, max)
	if partial != "" {
		return nil, nil, errs.New(errs.Unavailable, "events", "", partial)
	}
	out := status.Events{}
	for _, l := range s.loads {
		out.Targets = append(out.Targets, *l)
	}
	if !s.more {
		var err error
		if out.Buckets, err = e.byBucket(ctx, s); err != nil {
			return nil, nil, err
		}
	}
	out.Sort()
	return out.Targets, out.Buckets, nil
}
