// Package walker schedules work that visits everything in a store, such as scrub and census.
//
// A pass is divided into parts, usually drives or ranges. Each part has its own goroutine and its own saved position,
// so a pass gets faster with the hardware, a part that hangs delays no other, and a restart repeats little.
//
// A walk takes a share of the time instead of a fixed rate: after each piece of work, it rests in proportion to the
// time that the piece took. That time includes waiting behind clients, so a walk slows down on a busy disk.
package walker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Part is a piece of a pass. P is the type of a position in it, and is saved as JSON: keep object keys in []byte.
type Part[P any] struct {
	Name  string // unique, and the same after a restart
	Start P
	Size  int64 // estimate in the units of Cursor.Advance; 0: unknown
	Away  bool  // it cannot be walked now, and the pass cannot end without it
}

// Config describes a walk. Name, Parts and Walk are required.
type Config[P any] struct {
	Name     string
	Period   time.Duration    // from the start of a pass to the next, which is also its deadline; 0: only after Begin
	Share    float64          // of the time, see Cursor.Rest; 0: all of it
	Parallel int              // parts at a time; 0: all
	File     File             // nil: a restart forgets everything
	Now      func() time.Time // wall clock; default time.Now

	// Parts is called again every few seconds. A pass takes up new parts, and forgets those that are gone.
	Parts func(context.Context) ([]Part[P], error)
	// Fixed makes a pass keep its first parts. Intervals of keys then stay complete, however ranges split and merge.
	Fixed bool
	// Ready reports whether the walk may run here and now. If not, its parts stop at their positions. nil: always.
	Ready func() bool
	// Walk visits a part from Cursor.Position to its end. After an error, it is called again later.
	Walk func(context.Context, *Cursor[P]) error
	// End receives the last positions when all parts are done. After an error or a crash, it is called again.
	End func(ctx context.Context, last map[string]P) error
}

// Walker runs the passes of one walk. Status and Snapshot may be called at any time, the other methods one at a time.
type Walker[P any] struct {
	cfg     Config[P]
	savedAt time.Time

	mu     sync.Mutex
	state  state[P]
	dirty  bool          // state differs from the file
	worked time.Duration // by all parts, since the walk was last idle
	active time.Time     // when the latest rest ends
}

const (
	pollInterval = 5 * time.Second // of Ready and Parts
	retryMax     = 5 * time.Minute // backoff of a part that fails while others run
)

// New returns a Walker that continues from its file.
func New[P any](cfg Config[P]) *Walker[P] {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	w := &Walker[P]{cfg: cfg, savedAt: time.Now()}
	w.load()
	return w
}

// Name implements worker.Worker.
func (w *Walker[P]) Name() string { return w.cfg.Name }

// Step implements worker.Worker: it begins a pass once in each period, and calls Run.
func (w *Walker[P]) Step(ctx context.Context) (int64, bool, error) {
	if w.Due() {
		w.Begin()
	}
	return 0, false, w.Run(ctx)
}

// Due reports whether no pass that began within the period has ended.
func (w *Walker[P]) Due() bool { return w.periodOver(cmp.Or(w.state.LastBeganMS, w.state.EndedMS)) }

func (w *Walker[P]) periodOver(sinceMS int64) bool {
	return w.cfg.Period > 0 && topology.Ago(time.UnixMilli(sinceMS), w.cfg.Now()) >= w.cfg.Period
}

// Begin begins a pass, unless one is in progress.
func (w *Walker[P]) Begin() {
	if w.state.BeganMS == 0 {
		w.update(func(s *state[P]) { s.BeganMS = w.cfg.Now().UnixMilli() })
	}
}

// Abandon forgets the pass in progress, if any.
func (w *Walker[P]) Abandon() {
	if w.state.BeganMS != 0 {
		w.update(func(s *state[P]) { s.BeganMS, s.Parts, s.Counts = 0, nil, nil })
	}
}

// attempt is the latest call of Config.Walk for a part.
type attempt struct {
	name    string
	cancel  context.CancelFunc
	err     error
	backoff retry.Backoff
	retryAt time.Time
}

// Run continues the pass in progress, if any. It returns when the pass has ended, or no part can continue now. Its
// error is then that of a failed part. No goroutine outlives it.
func (w *Walker[P]) Run(ctx context.Context) error {
	defer w.save(ctx)
	running, failed, results := map[string]*attempt{}, map[string]*attempt{}, make(chan *attempt)
	defer func() {
		for _, a := range running {
			a.cancel()
		}
		for range running {
			<-results
		}
	}()
	for w.state.BeganMS != 0 && ctx.Err() == nil && (w.cfg.Ready == nil || w.cfg.Ready()) {
		if err := w.refreshParts(ctx, func(name string) bool { return failed[name] != nil && running[name] == nil }); err != nil {
			return err
		}
		open, complete := w.openParts()
		for name, a := range running {
			if open[name] == nil {
				a.cancel()
			}
		}
		// Failed parts are retried only beside a running one. Otherwise, the caller decides. Without a period, somebody
		// waits for the result, so failed parts must not keep each other going.
		others := slices.ContainsFunc(slices.Collect(maps.Keys(running)), func(name string) bool { return w.cfg.Period > 0 || failed[name] == nil })
		var failure error
		for _, name := range slices.Sorted(maps.Keys(open)) {
			a := cmp.Or(failed[name], &attempt{name: name, backoff: retry.Backoff{Min: pollInterval, Max: retryMax}})
			switch {
			case running[name] != nil:
			case a.err != nil && (!others || time.Now().Before(a.retryAt)):
				failure = a.err
			case w.cfg.Parallel == 0 || len(running) < w.cfg.Parallel:
				running[name] = a
				w.start(ctx, a, open[name], results)
			}
		}
		if len(running) == 0 && complete {
			return w.end(ctx)
		}
		if len(running) == 0 {
			return failure
		}
		select {
		case a := <-results:
			delete(running, a.name)
			if a.cancel(); a.err != nil {
				failed[a.name], a.retryAt = a, time.Now().Add(a.backoff.Next())
			}
		case <-time.After(pulse.After(pollInterval)):
		case <-ctx.Done():
		}
		if time.Since(w.savedAt) >= saveInterval {
			w.save(ctx)
		}
	}
	return ctx.Err()
}

func (w *Walker[P]) start(ctx context.Context, a *attempt, p *partState[P], results chan<- *attempt) {
	ctx, a.cancel = context.WithCancel(ctx)
	go func() {
		// A canceled walk may have skipped what it could not read.
		if a.err = cmp.Or(w.cfg.Walk(ctx, &Cursor[P]{Part: a.name, walker: w, state: p}), ctx.Err()); a.err == nil {
			w.update(func(*state[P]) { p.Finished = true })
		}
		worker.Fail(ctx, a.err)
		results <- a
	}()
}

func (w *Walker[P]) refreshParts(ctx context.Context, failing func(name string) bool) error {
	if w.cfg.Fixed && len(w.state.Parts) > 0 {
		return nil
	}
	parts, err := w.cfg.Parts(ctx)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.state.Parts
	// A drive that stays away or keeps failing must not keep the others from being walked in every period.
	blocked := slices.ContainsFunc(parts, func(part Part[P]) bool {
		p := before[part.Name]
		if p == nil {
			return part.Away
		}
		return !p.Finished && (part.Away || failing(part.Name) && w.periodOver(p.BeganMS))
	})
	w.state.Parts = make(map[string]*partState[P], len(parts))
	for _, part := range parts {
		p := before[part.Name]
		if p == nil || blocked && p.Finished && w.periodOver(p.BeganMS) {
			p = &partState[P]{Position: part.Start, BeganMS: w.cfg.Now().UnixMilli()}
		}
		p.Size, p.away = cmp.Or(part.Size, p.Size), part.Away && !w.cfg.Fixed
		w.state.Parts[part.Name] = p
	}
	return nil
}

// openParts returns the parts that can be walked, and whether all parts are finished.
func (w *Walker[P]) openParts() (open map[string]*partState[P], complete bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	open, complete = map[string]*partState[P]{}, true
	for name, p := range w.state.Parts {
		if complete = complete && p.Finished; !p.Finished && !p.away {
			open[name] = p
		}
	}
	return open, complete
}

func (w *Walker[P]) end(ctx context.Context) error {
	if w.cfg.End != nil {
		last := map[string]P{}
		for name, p := range w.state.Parts {
			last[name] = p.Position
		}
		if err := w.cfg.End(ctx, last); err != nil {
			return err
		}
	}
	w.update(func(s *state[P]) {
		*s = state[P]{LastBeganMS: s.BeganMS, EndedMS: w.cfg.Now().UnixMilli(), LastCounts: s.Counts}
	})
	return nil
}
