package delivery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Meta is the part of the metadata plane that delivery uses. All reads are linearizable.
type Meta interface {
	// Led returns the ranges whose leader is in this process.
	Led() []topology.GroupID
	// Read calls fn with a reader of a range, on whichever node leads it. It may call fn more than once.
	Read(ctx context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error
	// Propose commits a command in a range. If the range rejects it, the error has the kind of the rejection.
	Propose(ctx context.Context, g topology.GroupID, cmd *metapb.RangeCommand) (*metapb.RangeResult, error)
	// Targets returns all targets.
	Targets(ctx context.Context) ([]*metapb.SysTarget, error)
}

// Opener opens targets: events.Opener.
type Opener interface {
	// Open opens a target with its configuration. A nil target accepts every event and sends none.
	Open(t *metapb.SysTarget) (target.Target, error)
}

// OpenerFunc is a function as an Opener.
type OpenerFunc func(t *metapb.SysTarget) (target.Target, error)

// Open calls f.
func (f OpenerFunc) Open(t *metapb.SysTarget) (target.Target, error) { return f(t) }

// Config configures a Worker. Meta, Opener and Time are required.
type Config struct {
	Meta        Meta
	Opener      Opener
	Logger      *slog.Logger
	Runner      *worker.Runner // lists the loops; may be nil
	Retention   time.Duration  // how long delivered events are kept; default 24 h
	RetainBytes int64          // of rows retained in one range; default 1 GiB
	QueueMax    uint64         // events that may be queued for a target in one range, unless the target has its own limit; default 10 million
	QueueBytes  uint64         // of their rows; default 2 GiB
	WindowBytes int            // of the events in memory for one target; default 16 MiB
	// Time returns the time that determines the age of events and when timers fire (multiraft.Host.Time). While it is
	// unknown, no event is dropped for its age and no timer fires.
	Time func() topology.Time
}

func (c *Config) setDefaults() {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Retention = cmp.Or(c.Retention, 24*time.Hour)
	c.RetainBytes = cmp.Or(c.RetainBytes, 1<<30)
	c.QueueMax = cmp.Or(c.QueueMax, 10_000_000)
	c.QueueBytes = cmp.Or(c.QueueBytes, 2<<30)
	c.WindowBytes = cmp.Or(c.WindowBytes, 16<<20)
}

// Limits for concurrent work.
const (
	targetSends = 8       // ranges that send to a pipelining target at the same time
	choresMax   = 4       // pages that are read for purposes other than sending
	pageEvents  = 500     // sent together
	pageBytes   = 1 << 20 // of their rows
	pageRows    = 4000    // of the outbox that a page examines: an ack of them stays below rangestate's limit
)

// Times.
const (
	followEvery  = time.Second            // between checks which ranges are led here: an idle store should do little work
	busyPoll     = 100 * time.Millisecond // between checks of an active range
	idlePoll     = time.Second            // between checks of an idle range
	busyLinger   = 50 * time.Millisecond  // minimum pause, however often the range is poked
	sendEvery    = 100 * time.Millisecond // minimum interval between incomplete pages
	pokeLinger   = 10 * time.Millisecond  // one round of pokes serves all that arrive within this time
	activeFor    = 5 * time.Second        // a range counts as active for this long after a change
	slice        = time.Second            // that a page should take, so that other target queues get their turn
	sendTimeout  = time.Minute            // for one call of a target, which has its own, shorter timeouts
	catalogAge   = time.Second            // how long the targets that were last read are used
	refreshEvery = 10 * time.Second       // of the targets, when idle
	idleClose    = 10 * time.Minute       // a target is closed after this time without a message
)

// Worker delivers events until it is closed. It is safe for concurrent use.
type Worker struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	poked  chan struct{}
	dests  *destinations
	chores chan struct{}                // has an element for each chore in progress
	ranges map[topology.GroupID]*outbox // used only by watch
}

// New starts a worker.
func New(cfg Config) (*Worker, error) {
	if cfg.Meta == nil || cfg.Opener == nil {
		return nil, errs.New(errs.InvalidArgument, "delivery", "", "there must be a metadata plane, and a way to open targets")
	}
	if cfg.Retention < 0 || cfg.RetainBytes < 0 {
		return nil, errs.New(errs.InvalidArgument, "delivery", "", "the retention must not be negative")
	}
	cfg.setDefaults()
	w := &Worker{
		cfg: cfg, poked: make(chan struct{}, 1), chores: make(chan struct{}, choresMax), ranges: map[topology.GroupID]*outbox{},
		dests: newDestinations(cfg.Meta, cfg.Opener, cfg.Logger),
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.ctx = cfg.Runner.Service(w.ctx, "event delivery")
	w.wg.Go(w.watch)
	w.wg.Go(func() { w.dests.keep(w.ctx) })
	return w, nil
}

// Poke reports that there may be new events in a range that is led here. It never blocks.
func (w *Worker) Poke() { signal(w.poked) }

// signal leaves an element in a channel, unless it has one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// received reports whether a channel has an element, which it takes, or is closed.
func received(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Close stops the worker and aborts deliveries in progress. Later calls do nothing.
func (w *Worker) Close() {
	w.cancel()
	w.wg.Wait()
	w.dests.tidy(true)
}

// TargetStatus is what one process knows about a target.
type TargetStatus struct {
	Name      string
	Delivered int64     // events, since the start of the process
	Failed    int64     // calls that failed, since the start of the process
	LastError string    // of the latest failure; empty after a success
	LastAt    time.Time // of that failure
	Retry     time.Time // time of the next attempt, if the target currently fails and has queued events

	Oldest     *FailingEvent // nil: no queue begins with an event that has failed
	Busy       bool          // it has accepted events within the last minute
	DropReason string        // why events were last dropped, if that was within a day
}

// FailingEvent is a queued event whose last attempt has failed. It is read-only.
type FailingEvent struct {
	Bucket, Key, Error string
	TimeMS             int64
}

// watch runs a loop for each range that is led here, and forwards pokes to the loops.
func (w *Worker) watch() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-w.ctx.Done():
			return
		case <-timer.C:
			w.follow()
			for _, t := range w.Status() {
				if t.LastError != "" {
					worker.Fail(w.ctx, errors.New(t.Name+": "+t.LastError))
				}
			}
			worker.Report(w.ctx, nil)
			timer.Reset(pulse.After(followEvery))
		case <-w.poked:
			for _, o := range w.ranges {
				signal(o.poked)
			}
			if !retry.Sleep(w.ctx, pokeLinger) {
				return
			}
		}
	}
}

// follow starts and ends loops. If a range returns, its new loop waits until the old one has ended.
func (w *Worker) follow() {
	led := make(map[topology.GroupID]bool, len(w.ranges))
	for _, g := range w.cfg.Meta.Led() {
		led[g] = true
		if w.ranges[g] == nil {
			o := newOutbox(w, g)
			w.ranges[g] = o
			w.wg.Go(o.run)
		}
	}
	for g, o := range w.ranges {
		if !led[g] {
			o.cancel()
		}
		if received(o.done) {
			delete(w.ranges, g)
		}
	}
}

// chorePage is like page, for a purpose other than sending. Only a few of these are read at the same time.
func (w *Worker) chorePage(ctx context.Context, g topology.GroupID, q *rangestate.EventQuery) (rangestate.EventPage, error) {
	select {
	case w.chores <- struct{}{}:
		defer func() { <-w.chores }()
		return w.page(ctx, g, q)
	case <-ctx.Done():
		return rangestate.EventPage{}, ctx.Err()
	}
}

// pageOf returns the query for up to limit events of a target after a sequence.
func pageOf(name string, after uint64, limit int) *rangestate.EventQuery {
	return &rangestate.EventQuery{After: after, Target: name, Limit: limit, LookMax: pageRows, BytesMax: pageBytes}
}

// state reads the state of a range's events.
func (w *Worker) state(ctx context.Context, g topology.GroupID) (s rangestate.EventState, err error) {
	err = w.cfg.Meta.Read(ctx, g, func(r rangestate.Reader) error {
		s, err = r.EventState()
		return err
	})
	if errs.Is(err, errs.Gone) { // a range is merged only when it has no events and waits for none
		return rangestate.EventState{Log: &metapb.EventLogRow{}}, nil
	}
	return s, err
}

// page reads a part of a range's outbox.
func (w *Worker) page(ctx context.Context, g topology.GroupID, q *rangestate.EventQuery) (p rangestate.EventPage, err error) {
	err = w.cfg.Meta.Read(ctx, g, func(r rangestate.Reader) error {
		p, err = r.Events(q)
		return err
	})
	return p, err
}
