package target

import (
	"context"
	"errors"
)

// ErrClosed is the error of calls after Close.
var ErrClosed = errors.New("the target is closed")

// Lock gives one caller at a time access to the state of a target, until it is closed. Unlike with a mutex, waiting
// ends with ctx.
type Lock struct {
	held   chan struct{} // has an element while a caller has the lock
	closed bool          // protected by the lock
}

// NewLock returns a Lock that is free.
func NewLock() *Lock { return &Lock{held: make(chan struct{}, 1)} }

// Acquire waits for the lock. The caller must release it with Release. Errors: ctx's, ErrClosed.
func (t *Lock) Acquire(ctx context.Context) error {
	select {
	case t.held <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.closed {
		t.Release()
		return ErrClosed
	}
	return nil
}

// Release releases the lock.
func (t *Lock) Release() { <-t.held }

// Close waits for the lock, which the caller must release with Release. Afterwards, Acquire always fails.
func (t *Lock) Close() {
	t.held <- struct{}{}
	t.closed = true
}
