package target

import (
	"context"
	"errors"
	"testing"
)

func TestTurn(t *testing.T) {
	turn := NewLock()
	if err := turn.Acquire(t.Context()); err != nil {
		t.Fatal(err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := turn.Acquire(ended); !errors.Is(err, context.Canceled) {
		t.Fatal("somebody has it, and the wait is over:", err)
	}
	closed := make(chan struct{})
	go func() {
		turn.Close()
		turn.Release()
		close(closed)
	}()
	select {
	case <-closed:
		t.Fatal("closed while somebody has it")
	default:
	}
	turn.Release()
	<-closed
	if err := turn.Acquire(t.Context()); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	if err := turn.Acquire(t.Context()); !errors.Is(err, ErrClosed) {
		t.Fatal("who is refused keeps nobody else waiting:", err)
	}
}
