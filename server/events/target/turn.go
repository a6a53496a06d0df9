package target

import (
	"context"
	"errors"
)

// ErrClosed is the error of calls after Close.
var ErrClosed = errors.New("the target is closed")

// Turn gives one caller at a time access to the state of a target, until it is closed. Unlike with a mutex, waiting
// ends with ctx.
type Turn struct {
	held   chan struct{} // has an element while a caller has the turn
	closed bool          // protected by the turn
}

// NewTurn returns a Turn that is free.
func NewTurn() *Turn { return &Turn{held: make(chan struct{}, 1)} }

// Take waits for the turn. The caller must release it with Give. Errors: ctx's, ErrClosed.
func (t *Turn) Take(ctx context.Context) error {
	select {
	case t.held <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.closed {
		t.Give()
		return ErrClosed
	}
	return nil
}

// Give releases the turn.
func (t *Turn) Give() { <-t.held }

// Close waits for the turn, which the caller must release with Give. Afterwards, Take always fails.
func (t *Turn) Close() {
	t.held <- struct{}{}
	t.closed = true
}
