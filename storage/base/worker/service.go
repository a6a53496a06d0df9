package worker

import (
	"context"
	"strings"
	"sync"
	"time"
)

// errorBytesMax limits the text of an error in an Activity, because every status request collects them from all nodes.
const errorBytesMax = 500

// Activity is what workers and services both report.
type Activity struct {
	Name        string
	State       State
	LastRun     time.Time // end of the latest step or round
	LastError   string    // stays after later successes
	LastErrorAt time.Time
}

func (a *Activity) setError(err error) {
	text := err.Error()
	a.LastError, a.LastErrorAt = strings.ToValidUTF8(text[:min(len(text), errorBytesMax)], "?"), time.Now()
}

type activityKey struct{}

type service struct {
	ctx      context.Context
	mu       sync.Mutex
	activity Activity
	failed   bool // in the current round
}

// Service lists a loop that schedules itself. Call it once for each loop. It returns the context for that loop, by
// which Report and Fail find its entry. A nil runner lists nothing.
func (r *Runner) Service(ctx context.Context, name string) context.Context {
	if r == nil {
		return ctx
	}
	s := &service{ctx: ctx, activity: Activity{Name: name, State: Active}}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.services = append(r.mu.services, s)
	return context.WithValue(ctx, activityKey{}, s)
}

// Report ends a round of the service that ctx belongs to, if any. The round has failed if err is not nil, or if Fail
// recorded an error during it.
func Report(ctx context.Context, err error) {
	Fail(ctx, err)
	if s, ok := ctx.Value(activityKey{}).(*service); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.failed {
			s.activity.State = Active
		}
		s.activity.LastRun, s.failed = time.Now(), false
	}
}

// Fail records an error after which a service's round or a worker's step continues. It ignores nil, and errors of work
// that was canceled.
func Fail(ctx context.Context, err error) {
	if err == nil || ctx.Err() == context.Canceled {
		return
	}
	switch s := ctx.Value(activityKey{}).(type) {
	case *Handle:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.activity.setError(err)
		s.retrying.Store(true)
	case *service:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.activity.setError(err)
		s.activity.State, s.failed = Failing, true
	}
}

// AddDone counts units of a long step before it ends. The step must not return them again.
func AddDone(ctx context.Context, units int64) {
	if h, ok := ctx.Value(activityKey{}).(*Handle); ok {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.mu.done, h.mu.activity.LastRun = h.mu.done+units, time.Now()
	}
}

// Activities returns the activity of all workers and services.
func (r *Runner) Activities() (all []Activity) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.mu.handles {
		h.mu.Lock()
		a := h.mu.activity
		h.mu.Unlock()
		if a.State == Waiting && h.retrying.Load() {
			a.State = Backoff
		}
		all = append(all, a)
	}
	for _, s := range r.mu.services {
		s.mu.Lock()
		if s.ctx.Err() != nil {
			s.activity.State = Stopped
		}
		all = append(all, s.activity)
		s.mu.Unlock()
	}
	return all
}
