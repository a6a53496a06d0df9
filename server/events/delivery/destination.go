package delivery

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
)

// Limits of the back-off.
const (
	backoffMin = 100 * time.Millisecond
	backoffMax = time.Minute
	laterMax   = 10 * time.Minute // the longest pause that a target can ask for
	errorMax   = 1024             // bytes kept of an error
	lossEvery  = time.Minute
	lossShown  = 24 * time.Hour // how long the status reports a loss
	lossesMax  = 1000           // targets for which the time of the last logged loss is remembered
)

// destinations contains the targets that target queues send to. It opens a target when that is first needed. It is safe
// for concurrent use.
type destinations struct {
	meta   Meta
	opener Opener
	log    *slog.Logger
	stale  chan struct{} // makes keep read the targets
	turn   *target.Lock  // for reading the targets

	mu      sync.Mutex
	started uint64    // number of reads of the targets that have begun
	known   uint64    // the read that byName is from; 0: none yet
	at      time.Time // when that read began
	byName  map[string]*destination
	losses  map[string]*loss
}

// destination is one target. Its fields are protected by destinations.mu.
type destination struct {
	cfg  *metapb.SysTarget // the current configuration; the value itself is never changed
	gone bool              // the target was removed or replaced
	cur  *opened           // nil: not open
	used time.Time
	flow
	queues    map[*targetQueue]*FailingEvent // those that send to it, each with its oldest event if that fails
	line      []*targetQueue                 // those that wait for a free call, in order
	buffered  int                            // bytes in their windows
	warned    bool                           // the log says that the target fails
	warnedAt  time.Time
	delivered int64
	failed    int64
	lastErr   string
	lastAt    time.Time
}

// opened is an open target. Its fields are protected by destinations.mu, except for those set by once.
type opened struct {
	cfg     *metapb.SysTarget
	users   int
	retired bool // closed when its last user leaves

	once sync.Once
	to   target.Target // nil: accepts everything
	err  error
}

// loss is the number of events dropped for a target, but not logged yet.
type loss struct {
	at     time.Time // of the latest loss
	logged time.Time
	events uint64
	why    string // the latest reason
}

func newDestinations(meta Meta, opener Opener, log *slog.Logger) *destinations {
	return &destinations{
		meta: meta, opener: opener, log: log,
		stale: make(chan struct{}, 1), turn: target.NewLock(), byName: map[string]*destination{}, losses: map[string]*loss{},
	}
}

// find returns a target by its name. It returns nil if the target does not exist, after reading the targets again to
// confirm this. For a known target, it returns the state of the last read, which is at most about catalogAge old while
// the system group is available.
func (ds *destinations) find(ctx context.Context, name string) (*destination, error) {
	ds.mu.Lock()
	d, old, want := ds.byName[name], time.Since(ds.at) > catalogAge, ds.started+1
	ds.mu.Unlock()
	if d != nil {
		if old {
			signal(ds.stale)
		}
		return d, nil
	}
	if err := ds.read(ctx, want); err != nil {
		return nil, err
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.byName[name], nil
}

// peek returns a target if it is known, without reading the targets.
func (ds *destinations) peek(name string) *destination {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if time.Since(ds.at) > catalogAge {
		signal(ds.stale)
	}
	return ds.byName[name]
}

// read ensures that the known targets are from the read with that number or a later one.
func (ds *destinations) read(ctx context.Context, number uint64) error {
	if err := ds.turn.Acquire(ctx); err != nil {
		return err
	}
	defer ds.turn.Release()
	ds.mu.Lock()
	if ds.known >= number {
		ds.mu.Unlock()
		return nil
	}
	ds.started++
	mine, begun := ds.started, time.Now()
	ds.mu.Unlock()
	all, err := ds.meta.Targets(ctx)
	if err != nil {
		return err
	}
	ds.mu.Lock()
	ds.known, ds.at = mine, begun
	over := ds.take(all)
	ds.mu.Unlock()
	ds.close(over)
	return nil
}

// take replaces the known targets with those that were read, and returns the open targets to close. The caller holds
// ds.mu.
func (ds *destinations) take(all []*metapb.SysTarget) (over []*opened) {
	before := ds.byName
	ds.byName = make(map[string]*destination, len(all))
	for _, t := range all {
		d := &destination{cfg: t, queues: map[*targetQueue]*FailingEvent{}}
		if old := before[t.Name]; old != nil && t.Generation == old.cfg.Generation && t.CreatedMs == old.cfg.CreatedMs {
			d = old
			delete(before, t.Name)
		} else if old != nil {
			d.delivered, d.failed = old.delivered, old.failed
		}
		ds.byName[t.Name] = d
	}
	for _, d := range before {
		over = append(over, ds.retire(d)...)
		d.gone = true
		d.wake()
	}
	return over
}

// wake makes all target queues that wait for a change check again. The caller holds ds.mu.
func (d *destination) wake() {
	for l := range d.queues {
		signal(l.woken)
	}
}

// retire marks the open target of d for closing, and returns it if it is unused. The caller holds ds.mu.
func (ds *destinations) retire(d *destination) (over []*opened) {
	if o := d.cur; o != nil {
		if d.cur, o.retired = nil, true; o.users == 0 {
			over = append(over, o)
		}
	}
	return over
}

// close closes targets that are no longer used. The caller must not hold ds.mu, because this may take a moment.
func (ds *destinations) close(over []*opened) {
	for _, o := range over {
		o.once.Do(func() {}) // so that it is never opened after this
		if o.to == nil {
			continue
		}
		if err := o.to.Close(); err != nil {
			ds.log.Debug("failed to close event target", "target", o.cfg.Name, "err", err)
		}
	}
}

// keep reads the targets on request and from time to time, and closes unused ones, until ctx ends.
func (ds *destinations) keep(ctx context.Context) {
	ticker := pulse.NewTicker(refreshEvery)
	defer ticker.Stop()
	for {
		ds.mu.Lock()
		want, wanted := ds.started+1, len(ds.byName) > 0
		ds.mu.Unlock()
		if wanted {
			if err := ds.read(ctx, want); err != nil && ctx.Err() == nil {
				ds.log.Debug("cannot read event targets", "err", err)
			}
		}
		ds.tidy(false)
		if !retry.Sleep(ctx, catalogAge) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-ds.stale:
		}
	}
}

// tidy closes the targets that have not been used for a long time, logs the losses that are due, and forgets those that
// are older than lossShown. With all, which requires that no target queue sends any longer, it waits for no time.
func (ds *destinations) tidy(all bool) {
	ds.mu.Lock()
	var over []*opened
	for _, d := range ds.byName {
		if all || (d.cur != nil && d.cur.users == 0 && time.Since(d.used) > idleClose) {
			over = append(over, ds.retire(d)...)
		}
	}
	for name, l := range ds.losses {
		if all || time.Since(l.logged) >= lossEvery {
			ds.tellLoss(name, l)
		}
		if time.Since(l.at) >= lossShown {
			delete(ds.losses, name)
		}
	}
	ds.mu.Unlock()
	ds.close(over)
}

// Status returns the local status of each target, sorted by name.
func (w *Worker) Status() []TargetStatus {
	ds := w.dests
	ds.mu.Lock()
	defer ds.mu.Unlock()
	all := make([]TargetStatus, 0, len(ds.byName))
	for name, d := range ds.byName {
		s := TargetStatus{Name: name, Delivered: d.delivered, Failed: d.failed, Busy: time.Since(d.acceptedAt) < sendTimeout}
		if d.failures > 0 {
			s.LastError, s.LastAt = d.lastErr, d.lastAt
			if len(d.queues) > 0 {
				s.Retry = latest(d.retry, time.Now())
			}
		}
		for _, e := range d.queues {
			if e != nil && (s.Oldest == nil || e.TimeMS < s.Oldest.TimeMS) {
				s.Oldest = e
			}
		}
		if l := ds.losses[name]; l != nil {
			s.DropReason = l.why
		}
		all = append(all, s)
	}
	for name, l := range ds.losses {
		if ds.byName[name] == nil {
			all = append(all, TargetStatus{Name: name, DropReason: l.why})
		}
	}
	slices.SortFunc(all, func(a, b TargetStatus) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// failing reports whether the last few attempts to use a target failed.
func (ds *destinations) failing(d *destination) bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return d.failures >= downAfter
}

// lost counts events dropped for a target, and logs them once a minute.
func (ds *destinations) lost(name, why string, events uint64) {
	if events == 0 {
		return
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	l := ds.losses[name]
	if l == nil {
		if len(ds.losses) >= lossesMax {
			for name, l := range ds.losses {
				ds.tellLoss(name, l)
			}
			clear(ds.losses)
		}
		l = &loss{}
		ds.losses[name] = l
	}
	l.events += events
	l.at, l.why = time.Now(), why
	if time.Since(l.logged) >= lossEvery {
		ds.tellLoss(name, l)
	}
}

// tellLoss logs the events dropped for a target. The caller holds ds.mu.
func (ds *destinations) tellLoss(name string, l *loss) {
	if l.events == 0 {
		return
	}
	ds.log.Error("events dropped", "target", name, "events", l.events, "why", l.why)
	l.logged, l.events = time.Now(), 0
}

// acquire returns the open target, which the caller must release. If it cannot be opened now, acquire returns nil and
// the time of the next attempt.
func (ds *destinations) acquire(d *destination) (*opened, time.Time) {
	ds.mu.Lock()
	if d.gone || (d.cur == nil && time.Now().Before(d.retry)) {
		defer ds.mu.Unlock()
		return nil, d.retry
	}
	if d.cur == nil {
		d.cur = &opened{cfg: d.cfg}
	}
	o := d.cur
	o.users++
	ds.mu.Unlock()
	o.once.Do(func() {
		o.to, o.err = ds.opener.Open(o.cfg)
		ds.mu.Lock()
		defer ds.mu.Unlock()
		if o.err == nil {
			d.configure(o.to, concurrencyOf(o.cfg))
			return
		}
		d.pause(time.Now(), 0)
		ds.noteError(d, o.err)
		ds.retire(d)
	})
	if o.err != nil {
		ds.release(d, o)
		return nil, time.Now().Add(backoffMin)
	}
	return o, time.Time{}
}

// release ends a use of an open target.
func (ds *destinations) release(d *destination, o *opened) {
	ds.mu.Lock()
	d.used = time.Now()
	o.users--
	unused := o.users == 0 && o.retired
	ds.mu.Unlock()
	if unused {
		ds.close([]*opened{o})
	}
}

// concurrencyOf returns a target's setting, or 0.
func concurrencyOf(t *metapb.SysTarget) (n int) {
	for _, kv := range t.Settings {
		if kv.Name == target.ConcurrencySetting {
			n, _ = target.ParseConcurrency(kv.Value) // a target with an invalid value does not open
		}
	}
	return n
}

// cut returns the part of an error's text that is kept.
func cut(err error) string {
	s := err.Error()
	return strings.ToValidUTF8(s[:min(len(s), errorMax)], "?")
}
