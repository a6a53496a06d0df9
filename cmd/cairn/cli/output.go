package cli

import (
	"errors"
	"fmt"
	"io"
	"sync"
)

// output remembers that something could not be written, so that no command has to look at each line it prints.
type output struct {
	mu  sync.Mutex
	w   io.Writer
	err error // the first

	used  bool // something was written
	shape jsonShape
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.w.Write(p)
	o.used = o.used || n > 0
	if err != nil && o.err == nil {
		o.err = err
	}
	if err != nil {
		err = o.err
	}
	return n, err
}

// whole returns err, the outcome of a command, or an error if its output is incomplete. The command has then failed,
// whatever it found.
func (o *output) whole(err error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		return err
	}
	if err == nil || err.Error() == "" || errors.Is(err, o.err) {
		return &outputError{o.err}
	}
	return errors.Join(err, &outputError{o.err})
}

// outputError says that a line could not be written to the standard output, for which no server can do anything.
type outputError struct{ err error }

func (e *outputError) Error() string { return fmt.Sprintf("the output is incomplete: %s", e.err) }
func (e *outputError) Unwrap() error { return e.err }
