// Package worker runs cairn's background work, such as repair, resync, scrub and garbage
// collection. Each node has one Runner. Every worker steps in its own goroutine, one step at a
// time, and all of them can be woken, paused, slowed down, observed and stopped in the same way.
//
// A worker keeps its own progress, and the runner keeps none. A step is short (about a second).
// Pause, rate and stop take effect between steps, and a stop also cancels the step's context.
//
// A service is a loop with its own schedule. The runner only lists its state and last error.
//
// All waiting uses timers of package time, so it costs nothing in testing/synctest.
package worker

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
)

// Worker is one kind of background work.
type Worker interface {
	// Name returns a short name that is unique in the runner and never changes, such as "garbage".
	Name() string
	// Step does one small unit of work. It is never called concurrently with itself.
	//
	// done counts units that the worker defines (rows, shards, bytes), even if err is not nil. more reports whether there
	// is more work to do now. Otherwise, the next step runs after a wake or the interval.
	//
	// If err is not nil, the whole step failed, and the runner retries it after a backoff. The failure of one item among
	// many is not an error of the step: the worker skips the item, remembers it, calls Fail and continues.
	Step(ctx context.Context) (done int64, more bool, err error)
}

// Estimator is an optional capability of a Worker.
type Estimator interface {
	// Left returns the number of remaining units as far as known. ok is false if nothing is known. Left must be cheap,
	// because it is called at any time, concurrently with Step.
	Left() (units int64, ok bool)
}

// Options are the options of one worker. Zero values are replaced by the defaults given here.
type Options struct {
	Interval   time.Duration // between steps if there is no more work and no wake; default 1 min
	Linger     time.Duration // delay after a wake, so that one step handles several wakes; default 0
	BackoffMin time.Duration // after the first consecutive error; default 1 s
	BackoffMax time.Duration // maximum; default 5 min
	Rate       float64       // maximum units per second; 0 is unlimited

	After <-chan struct{} // the first step waits until it is closed; nil does not wait
}

func (o *Options) setDefaults() {
	if o.Interval <= 0 {
		o.Interval = time.Minute
	}
	if o.BackoffMin <= 0 {
		o.BackoffMin = time.Second
	}
	if o.BackoffMax < o.BackoffMin {
		o.BackoffMax = max(5*time.Minute, o.BackoffMin)
	}
}

// Config is the configuration of a Runner.
type Config struct {
	Logger *slog.Logger // nil disables logging
	// Yield returns how long background work should pause now to give clients priority. The runner calls it before every
	// step. 0 means no pause. Pauses are limited to 1 s, then the runner calls Yield again. If Yield is nil, the runner
	// never pauses.
	Yield func() time.Duration
	// Context is the parent of the contexts of steps. nil means context.Background().
	Context context.Context
}

// yieldMax limits one pause in favor of clients, so that a worker always makes some progress.
const yieldMax = time.Second

// State is the current activity of a worker.
type State string

// States of a worker.
const (
	Running State = "running" // in a step
	Waiting State = "waiting" // no work: waiting for a wake or the interval
	Slowed  State = "slowed"  // more work: waiting for the rate limit or for clients
	Backoff State = "backoff" // the last step failed
	Paused  State = "paused"
	Stopped State = "stopped"
	Active  State = "active"  // a service whose latest round did not fail
	Failing State = "failing" // a service whose current or latest round failed
)

// Status is the status of one worker, for status pages and metrics.
type Status struct {
	Name     string
	State    State
	Done     int64   // units since the start
	Left     int64   // units left, if LeftOK
	LeftOK   bool    //
	Rate     float64 // recent units per second while there was work (half-life of about a minute of work)
	ETA      time.Duration
	ETAOK    bool // Left and Rate are known
	Steps    int64
	Failures int64     // steps that failed since the start
	LastErr  string    // of the latest failed step; empty after a successful step
	ErrSince time.Time // time of the first of the current consecutive failures
}

// Runner runs workers. It is safe for concurrent use.
type Runner struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     struct {
		sync.Mutex
		handles  []*Handle
		services []*service
		stopped  bool
	}
}

// New returns a runner without workers. The caller must call Stop.
func New(cfg Config) *Runner {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Runner{cfg: cfg}
	if cfg.Context == nil {
		cfg.Context = context.Background()
	}
	r.ctx, r.cancel = context.WithCancel(cfg.Context)
	return r
}

// Add starts w and runs its first step as soon as Options.After allows. It returns an error if a worker of the same name
// exists or if the runner is stopped.
func (r *Runner) Add(w Worker, o Options) (*Handle, error) {
	o.setDefaults()
	h := &Handle{
		runner: r, worker: w, opts: o,
		wake: make(chan struct{}, 1), changed: make(chan struct{}, 1),
	}
	h.mu.activity = Activity{Name: w.Name(), State: Waiting}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.stopped {
		return nil, errs.New(errs.Closed, "worker.add", w.Name(), "the runner is stopped")
	}
	if slices.ContainsFunc(r.mu.handles, func(o *Handle) bool { return o.Name() == w.Name() }) {
		return nil, errs.New(errs.InvalidArgument, "worker.add", w.Name(), "there is a worker of this name")
	}
	r.mu.handles = append(r.mu.handles, h)
	r.wg.Go(h.run)
	return h, nil
}

// Handle returns the handle of the worker with the given name, or nil if there is none.
func (r *Runner) Handle(name string) *Handle {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.mu.handles {
		if h.Name() == name {
			return h
		}
	}
	return nil
}

// Status returns the status of all workers, in the order in which they were added.
func (r *Runner) Status() []Status {
	r.mu.Lock()
	hs := slices.Clone(r.mu.handles)
	r.mu.Unlock()
	out := make([]Status, len(hs))
	for i, h := range hs {
		out[i] = h.Status()
	}
	return out
}

// Stop cancels running steps and waits until every worker has stopped. Further calls only wait.
func (r *Runner) Stop() {
	r.mu.Lock()
	r.mu.stopped = true
	r.mu.Unlock()
	r.cancel()
	r.wg.Wait()
}

// Handle controls one worker. It is safe for concurrent use.
type Handle struct {
	runner   *Runner
	worker   Worker
	opts     Options
	wake     chan struct{} // there may be work
	changed  chan struct{} // paused or resumed
	retrying atomic.Bool   // an item has failed, and no step has begun without work left since
	mu       struct {
		sync.Mutex
		activity Activity
		paused   bool
		done     int64
		steps    int64
		failures int64
		inRow    int // failures in a row
		lastErr  error
		errSince time.Time
		speed    speed
	}
}

// Name returns the name of the worker.
func (h *Handle) Name() string { return h.worker.Name() }

// Wake signals that there may be work. It never blocks, and it does not shorten a backoff.
func (h *Handle) Wake() { poke(h.wake) }

// Pause lets the running step finish and prevents further steps until Resume.
func (h *Handle) Pause() { h.setPaused(true) }

// Resume ends a pause.
func (h *Handle) Resume() { h.setPaused(false) }

func (h *Handle) setPaused(p bool) {
	h.mu.Lock()
	h.mu.paused = p
	h.mu.Unlock()
	poke(h.changed)
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Status returns the current status of the worker.
func (h *Handle) Status() Status {
	h.mu.Lock()
	s := Status{
		Name: h.Name(), State: h.mu.activity.State, Done: h.mu.done, Rate: h.mu.speed.perSecond(),
		Steps: h.mu.steps, Failures: h.mu.failures, ErrSince: h.mu.errSince,
	}
	if h.mu.lastErr != nil {
		s.LastErr = h.mu.lastErr.Error()
	}
	h.mu.Unlock()
	if e, ok := h.worker.(Estimator); ok {
		s.Left, s.LeftOK = e.Left()
	}
	if s.LeftOK && s.Left == 0 {
		s.ETAOK = true
	} else if s.LeftOK && s.Rate > 0 {
		// Limited to a year, so that a very low rate does not cause an overflow.
		secs := min(float64(s.Left)/s.Rate, 365*24*3600)
		s.ETA, s.ETAOK = time.Duration(secs*float64(time.Second)), true
	}
	return s
}

// run is the worker's goroutine.
func (h *Handle) run() {
	defer h.setState(Stopped)
	ctx := context.WithValue(h.runner.ctx, activityKey{}, h)
	if h.opts.After != nil {
		select {
		case <-h.opts.After:
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		if !h.waitAllowed(ctx) {
			return
		}
		h.setState(Running)
		if h.retrying.Load() && h.Status().Left == 0 {
			h.retrying.Store(false)
		}
		start := time.Now()
		done, more, err := h.worker.Step(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := h.account(done, more, start, err)
		switch {
		case err != nil:
			h.wait(ctx, Backoff, time.Now().Add(pause))
		case more:
			h.wait(ctx, Slowed, start.Add(h.owed(done)))
		default:
			h.idle(ctx)
		}
	}
}

// waitAllowed returns true when the worker is not paused and has yielded to clients. It returns false when the runner
// stops.
func (h *Handle) waitAllowed(ctx context.Context) bool {
	if yield := h.runner.cfg.Yield; yield != nil {
		h.wait(ctx, Slowed, time.Now().Add(min(yield(), yieldMax)))
	}
	for ctx.Err() == nil {
		h.mu.Lock()
		paused := h.mu.paused
		h.mu.Unlock()
		if !paused {
			return true
		}
		h.setState(Paused)
		select {
		case <-h.changed:
		case <-ctx.Done():
		}
	}
	return false
}

// owed returns the minimum duration of a step of done units at the current rate limit.
func (h *Handle) owed(done int64) time.Duration {
	rate := h.opts.Rate
	if rate <= 0 {
		return 0
	}
	return time.Duration(min(float64(done)/rate, 3600) * float64(time.Second))
}

// wait waits until the given time. A pause ends the wait.
func (h *Handle) wait(ctx context.Context, s State, until time.Time) {
	for {
		d := time.Until(until)
		if d <= 0 {
			return
		}
		h.setState(s)
		timer := time.NewTimer(d)
		select {
		case <-timer.C:
			return
		case <-h.changed:
			timer.Stop()
			h.mu.Lock()
			paused := h.mu.paused
			h.mu.Unlock()
			if paused {
				return // run shows the pause
			}
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// idle waits for a wake or the interval.
func (h *Handle) idle(ctx context.Context) {
	h.setState(Waiting)
	timer := time.NewTimer(pulse.After(h.opts.Interval))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-h.changed:
	case <-ctx.Done():
	case <-h.wake:
		if h.opts.Linger > 0 {
			retry.Sleep(ctx, h.opts.Linger)
			select { // the next step also handles wakes that arrived during Linger
			case <-h.wake:
			default:
			}
		}
	}
}

// account records a step. After an error, it returns the backoff.
func (h *Handle) account(done int64, more bool, start time.Time, err error) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.steps++
	h.mu.activity.LastRun = time.Now()
	h.mu.done += done
	h.mu.speed.add(done, start, time.Now(), more && err == nil)
	if err == nil {
		if h.mu.inRow > 0 {
			h.runner.cfg.Logger.Info("background work resumed", "worker", h.Name(), "after_failures", h.mu.inRow)
		}
		h.mu.inRow, h.mu.lastErr, h.mu.errSince = 0, nil, time.Time{}
		return 0
	}
	h.mu.failures++
	if h.mu.inRow == 0 {
		h.mu.errSince = time.Now()
	}
	h.mu.inRow++
	pause := backoff(h.opts.BackoffMin, h.opts.BackoffMax, h.mu.inRow)
	h.mu.lastErr = err
	h.mu.activity.setError(err)
	h.runner.cfg.Logger.Warn("background work failed", "worker", h.Name(), "in_row", h.mu.inRow, "retry_in", pause, "took", time.Since(start), "err", err)
	return pause
}

// backoff returns a delay that doubles from lo up to hi with each consecutive failure, reduced at random by up to a
// third.
func backoff(lo, hi time.Duration, inRow int) time.Duration {
	d := retry.Delay(lo, hi, inRow)
	return d - time.Duration(rand.Int64N(int64(d)/3+1))
}

func (h *Handle) setState(s State) {
	h.mu.Lock()
	h.mu.activity.State = s
	h.mu.Unlock()
}
