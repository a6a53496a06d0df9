package apply

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"cairn/server/admin"
)

// ErrBusy is the error while another run changes the store, or if one has done so since the plan was made.
var ErrBusy = errors.New("another run of apply is changing the store")

const renewEvery = admin.ApplyLeaseTerm / 4

// lease keeps other runs out, because two safe orders of steps are not safe together. A run takes it with its first
// step, and only if no other run has had it since the plan began. So a run without changes writes nothing.
type lease struct {
	client  *admin.Client // nil: the caller may not take it
	request admin.ApplyLease
	renewed time.Time
}

func newLease(client *admin.Client, state admin.ApplyState) *lease {
	return &lease{client: client, request: admin.ApplyLease{Run: rand.Text(), Serial: state.Serial}}
}

// isRefused reports whether the admin API has responded with one of these statuses.
func isRefused(err error, statuses ...int) bool {
	refused, is := errors.AsType[*admin.RefusedError](err)
	return is && slices.Contains(statuses, refused.Status)
}

func (l *lease) renew(ctx context.Context) error {
	if l.client == nil || time.Since(l.renewed) < renewEvery {
		return nil
	}
	sent := time.Now()
	switch err := admin.PutApplyLease.Call(ctx, l.client, &l.request); {
	case isRefused(err, 403): // such a caller still waits for other runs, but cannot make them wait
		l.client = nil
	case isRefused(err, 409):
		return ErrBusy
	case err != nil:
		return err
	}
	l.renewed = sent
	return nil
}

// run holds the lease during a step.
func (l *lease) run(ctx context.Context, step func(context.Context) error) error {
	if err := l.renew(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error)
	go func() { done <- step(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(renewEvery):
			if err := l.renew(ctx); errors.Is(err, ErrBusy) { // after other errors, the next step tries again
				cancel()
				<-done
				return err
			}
		}
	}
}

// release lets the next run begin without delay, even after an interruption.
func (l *lease) release(ctx context.Context) {
	if l.client == nil || l.renewed.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewEvery)
	defer cancel()
	l.renewed = time.Time{}
	_ = admin.PutApplyLease.Call(ctx, l.client, &admin.ApplyLease{Run: l.request.Run, Release: true}) // otherwise, it expires
}
