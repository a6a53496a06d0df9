package delivery

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/errs"
	"cairn/storage/pulse"
	"cairn/storage/retry"
)

// Limits of the back-off.
const (
	backoffMin = 100 * time.Millisecond
	backoffMax = time.Minute
	laterMax   = 10 * time.Minute // the longest pause that a target can ask for
	errorMax   = 1024             // bytes kept of an error
	lossEvery  = time.Minute
	lossesMax  = 1000 // targets for which the time of the last logged loss is remembered
)

// destinations contains the targets that target queues send to. It opens a target when that is first needed. It is safe
// for concurrent use.
type destinations struct {
	meta   Meta
	open   func(t *metapb.SysTarget) (target.Target, error)
	log    *slog.Logger
	sends  chan struct{} // has an element for each target queue that sends
	probes chan struct{} // and for each target queue that retries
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
	cfg       *metapb.SysTarget // the current configuration; the value itself is never changed
	gone      bool              // the target was removed or replaced
	cur       *opened           // nil: not open
	used      time.Time
	slots     chan struct{} // has an element for each target queue that sends to it
	changed   chan struct{} // closed when target queues that wait for failures to end should check again
	failures  int           // in a row
	retry     time.Time     // with failures: time of the next attempt
	probing   bool          // a target queue is retrying the target
	page      int           // events that are sent together; fewer than pageEvents if the target is slow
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
	logged time.Time
	events uint64
	why    string // the latest reason
}

// errGone reports that a destination is no longer valid: look up the target again.
var errGone = errors.New("the target was changed")

func newDestinations(meta Meta, open func(t *metapb.SysTarget) (target.Target, error), log *slog.Logger) *destinations {
	return &destinations{
		meta: meta, open: open, log: log, sends: make(chan struct{}, sendsMax), probes: make(chan struct{}, probesMax),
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
			ds.refresh()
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
		ds.refresh()
	}
	return ds.byName[name]
}

// refresh makes keep read the targets soon.
func (ds *destinations) refresh() {
	select {
	case ds.stale <- struct{}{}:
	default:
	}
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
	now := make(map[string]*metapb.SysTarget, len(all))
	for _, t := range all {
		now[t.Name] = t
	}
	for name, d := range ds.byName {
		if t := now[name]; t == nil || t.Generation != d.cfg.Generation || t.CreatedMs != d.cfg.CreatedMs {
			over = append(over, ds.retire(d)...)
			d.gone = true
			d.wake()
			delete(ds.byName, name)
			if t != nil {
				ds.byName[name] = newDestination(t)
				ds.byName[name].delivered, ds.byName[name].failed = d.delivered, d.failed
			}
		}
	}
	for name, t := range now {
		if ds.byName[name] == nil {
			ds.byName[name] = newDestination(t)
		}
	}
	return over
}

func newDestination(t *metapb.SysTarget) *destination {
	return &destination{cfg: t, slots: make(chan struct{}, targetSends), changed: make(chan struct{}), page: pageEvents}
}

// wake makes all target queues that wait for a change check again. The caller holds ds.mu.
func (d *destination) wake() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// retire marks the open target of d for closing, and returns it if it is unused. The caller holds ds.mu.
func (ds *destinations) retire(d *destination) (over []*opened) {
	if d.cur == nil {
		return nil
	}
	o := d.cur
	d.cur = nil
	o.retired = true
	if o.users == 0 {
		return []*opened{o}
	}
	return nil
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
		ds.close(ds.idle())
		ds.tellLosses(false)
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

// idle retires targets that have not been used for a long time.
func (ds *destinations) idle() (over []*opened) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, d := range ds.byName {
		if d.cur != nil && d.cur.users == 0 && time.Since(d.used) > idleClose {
			over = append(over, ds.retire(d)...)
		}
	}
	return over
}

// closeAll closes all targets. No target queue may be sending any longer.
func (ds *destinations) closeAll() {
	ds.mu.Lock()
	var over []*opened
	for _, d := range ds.byName {
		over = append(over, ds.retire(d)...)
	}
	ds.mu.Unlock()
	ds.close(over)
	ds.tellLosses(true)
}

func (ds *destinations) status() []TargetStatus {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	all := make([]TargetStatus, 0, len(ds.byName))
	for name, d := range ds.byName {
		s := TargetStatus{Name: name, Delivered: d.delivered, Failed: d.failed, LastError: d.lastErr, LastAt: d.lastAt}
		if d.failures > 0 {
			s.Retry = d.retry
		}
		all = append(all, s)
	}
	return all
}

// failing reports whether the last attempt to use a target failed.
func (ds *destinations) failing(d *destination) bool {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return d.failures > 0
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
	l.why = why
	if time.Since(l.logged) >= lossEvery {
		ds.tellLoss(name, l)
	}
}

// tellLosses logs losses that have not been logged yet, and forgets targets without losses for a minute. With all, it
// does so regardless of when a target was last logged.
func (ds *destinations) tellLosses(all bool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for name, l := range ds.losses {
		if !all && time.Since(l.logged) < lossEvery {
			continue
		}
		if l.events == 0 {
			delete(ds.losses, name)
		}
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

// ---- permission to send ----

// pass is permission to send to a target. It belongs to one target queue until leave is called.
type pass struct {
	ds    *destinations
	d     *destination
	o     *opened
	probe bool // d was failing, and this pass retries it
	slots []chan struct{}
}

// enter waits until a target queue is allowed to send to a target. If the target fails, it waits for its turn to retry
// it. Then it waits for capacity. news ends the wait for a failing target: then both results are nil. Errors: ctx's,
// errGone.
func (ds *destinations) enter(ctx context.Context, d *destination, news <-chan struct{}) (*pass, error) {
	for {
		probe, wait, err := ds.gate(d)
		switch {
		case err != nil:
			return nil, err
		case wait != nil:
			if again, err := wait(ctx, news); !again || err != nil {
				return nil, err
			}
			continue
		}
		p := &pass{ds: ds, d: d, probe: probe}
		if err := p.place(ctx); err != nil {
			p.leave()
			return nil, err
		}
		if ok, err := p.begin(); err != nil {
			return nil, err
		} else if ok {
			return p, nil
		}
	}
}

// gate reports whether the caller may send to a target now. If not, it returns a function that waits until the caller
// should check again. If probe is true, only this caller may send, to retry the target.
func (ds *destinations) gate(d *destination) (probe bool, wait func(context.Context, <-chan struct{}) (bool, error), err error) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if d.gone {
		return false, nil, errGone
	}
	if d.failures == 0 {
		return false, nil, nil
	}
	left := time.Until(d.retry)
	if left <= 0 && !d.probing {
		d.probing = true
		return true, nil, nil
	}
	changed, probing := d.changed, d.probing
	return false, func(ctx context.Context, news <-chan struct{}) (bool, error) {
		var due <-chan time.Time
		if !probing {
			timer := time.NewTimer(left)
			defer timer.Stop()
			due = timer.C
		}
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-news:
			return false, nil
		case <-changed:
		case <-due:
		}
		return true, nil
	}, nil
}

// place waits for capacity to send or to retry.
func (p *pass) place(ctx context.Context) error {
	want := []chan struct{}{p.d.slots, p.ds.sends}
	if p.probe {
		want = []chan struct{}{p.ds.probes}
	}
	for _, c := range want {
		select {
		case c <- struct{}{}:
			p.slots = append(p.slots, c)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// begin opens the target, if necessary, and registers its use. It returns ok=false if the target fails in the meantime.
// p has then been released.
func (p *pass) begin() (ok bool, err error) {
	ds, d := p.ds, p.d
	ds.mu.Lock()
	if d.gone || d.failures > 0 && !p.probe {
		gone := d.gone
		ds.mu.Unlock()
		p.leave()
		if gone {
			err = errGone
		}
		return false, err
	}
	if d.cur == nil {
		d.cur = &opened{cfg: d.cfg}
	}
	p.o = d.cur
	p.o.users++
	ds.mu.Unlock()
	p.o.once.Do(func() { p.o.to, p.o.err = ds.open(p.o.cfg) })
	if p.o.err == nil {
		return true, nil
	}
	p.result(0, p.o.err)
	ds.mu.Lock()
	if d.cur == p.o {
		ds.retire(d) // it is still in use here, so leave closes it
	}
	ds.mu.Unlock()
	p.leave()
	return false, nil
}

// leave releases the pass.
func (p *pass) leave() {
	ds, d := p.ds, p.d
	ds.mu.Lock()
	if p.probe && d.probing {
		d.probing = false // the target was not tried after all, so another target queue can
		d.wake()
	}
	d.used = time.Now()
	var over []*opened
	if p.o != nil {
		if p.o.users--; p.o.users == 0 && p.o.retired {
			over = append(over, p.o)
		}
	}
	ds.mu.Unlock()
	ds.close(over)
	for _, c := range p.slots {
		<-c
	}
	p.o, p.slots, p.probe = nil, nil, false
}

// result records the result of a call of the target: how many events it accepted, and the error for the next one.
// Errors of other target queues that were admitted before the target failed do not count as further failures.
func (p *pass) result(events int, err error) {
	p.ds.mu.Lock()
	defer p.ds.mu.Unlock()
	d, probe := p.d, p.probe
	d.delivered += int64(events)
	if probe {
		p.probe, d.probing = false, false
	}
	if err == nil {
		if probe {
			d.failures, d.lastErr = 0, ""
			p.ds.log.Info("event target works again", "target", d.cfg.Name)
			d.wake()
		}
		return
	}
	d.failed++
	d.lastErr, d.lastAt = cut(err), time.Now()
	switch {
	case d.failures == 0:
		p.ds.log.Warn("event target failed", "target", d.cfg.Name, "err", d.lastErr)
	case !probe:
		return
	case events > 0:
		d.failures = 0
	}
	d.failures++
	d.retry = time.Now().Add(max(backoff(d.failures), target.Wait(err, laterMax)))
	d.wake()
}

// backoff returns the pause after that many consecutive failures.
func backoff(failures int) time.Duration {
	return backoffMin + rand.N(retry.Delay(2*backoffMin, backoffMax, failures)-backoffMin)
}

// cut returns the part of an error's text that is kept.
func cut(err error) string {
	s := err.Error()
	return s[:min(len(s), errorMax)]
}

// send sends messages. It returns how many were acknowledged, and the error that prevented more. late means that time
// ran out, which is not a failure.
func (p *pass) send(ctx context.Context, batch []target.Message) (acked int, late bool, err error) {
	if p.o.to == nil {
		return len(batch), false, nil
	}
	limit := target.SendTimeout(p.o.to, sendTimeout)
	over := errs.Newf(errs.Timeout, "delivery", p.d.cfg.Name, "no response within %v", limit)
	limited, cancel := context.WithTimeoutCause(ctx, limit, over)
	defer cancel()
	start := time.Now()
	acked, err = target.Deliver(limited, p.o.to, batch)
	acked = min(max(acked, 0), len(batch))
	if acked < len(batch) && err == nil {
		err = errs.New(errs.Other, "delivery", p.d.cfg.Name, "the target did not accept all events and gave no reason")
	}
	p.took(acked, time.Since(start))
	return acked, acked > 0 && err != nil && ctx.Err() == nil && limited.Err() != nil, err
}

// took adapts the number of events that are sent together. It reduces the number for a slow target, so that
// acknowledged events are recorded in time and other target queues get their turn, and raises it for a fast one.
func (p *pass) took(events int, d time.Duration) {
	p.ds.mu.Lock()
	defer p.ds.mu.Unlock()
	switch page := &p.d.page; {
	case events == 0:
	case d > slice:
		*page = max(1, int(time.Duration(events)*slice/d))
	case d < slice/4 && events == *page:
		*page = min(2**page, pageEvents)
	}
}

// page returns the number of events to send together.
func (p *pass) page() int {
	p.ds.mu.Lock()
	defer p.ds.mu.Unlock()
	return p.d.page
}
