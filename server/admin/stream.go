package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"reflect"
	"sync"
	"time"

	"cairn/storage/base/errs"
)

// Stream is an operation that responds with lines of JSON: any number of items, and then a result or an error. It ends
// when the client disconnects.
type Stream[Req, Item, Result any] operation[Req]

// Handle returns the handler that serves the operation with fn.
func (s Stream[Req, Item, Result]) Handle(fn func(context.Context, Req, func(Item) error) (Result, error)) Handler {
	o, running := operation[Req](s), new(sync.Mutex)
	form := "a stream that ends with `" + o.result + "`"
	if o.item != "" {
		form = "a stream of `" + o.item + "` that ends with `" + o.result + "`"
	}
	return o.handler(form, func(ctx context.Context, w http.ResponseWriter, in Req) error {
		if o.busy != "" && !running.TryLock() {
			http.Error(w, o.busy, http.StatusConflict)
			return nil
		}
		ctx, cancel := context.WithCancel(ctx)
		out := &lineWriter{w: w, batch: o.has(batchLines), cancel: cancel}
		defer out.stop()
		result, err := func() (Result, error) {
			if o.busy != "" {
				defer running.Unlock() // before the last line: a client that has read it may start the next request
			}
			return fn(ctx, in, func(item Item) error {
				if o.item == "" {
					return out.send(item)
				}
				return out.send(map[string]any{o.item: &item})
			})
		}()
		switch {
		case err == nil:
			return out.send(map[string]any{o.result: &result})
		case o.has(partialResult) && (out.begun || !reflect.ValueOf(result).IsZero()):
			return out.send(map[string]any{o.result: &result, "error": errs.Message(err)})
		case out.begun:
			return out.send(map[string]any{"error": errs.Message(err)})
		}
		o.errors.refuse(w, err)
		return nil
	})
}

// Call sends a request, calls fn with each item, and returns the result. An error from fn ends it.
func (s Stream[Req, Item, Result]) Call(ctx context.Context, c *Client, in Req, fn func(Item) error) (result Result, err error) {
	resp, err := operation[Req](s).send(ctx, c, in)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, responseBytesMax)
	for lines.Scan() {
		fields := map[string]json.RawMessage{"": lines.Bytes()}
		err := json.Unmarshal(lines.Bytes(), &fields)
		decode := func(name string, into any) bool {
			if err != nil || fields[name] == nil || string(fields[name]) == "null" {
				return false
			}
			err = json.Unmarshal(fields[name], into)
			return true
		}
		var item Item
		var failure StreamError
		switch last, failed, isItem := decode(s.result, &result), decode("error", &failure.Text), decode(s.item, &item); {
		case err != nil:
			return result, &StreamCutError{err}
		case failed:
			return result, &failure
		case last:
			return result, nil
		case isItem:
			if err := fn(item); err != nil {
				return result, err
			}
		}
	}
	return result, &StreamCutError{cmp.Or(lines.Err(), io.ErrUnexpectedEOF)}
}

// List is a Stream without a result. Its last line is {"end": true}.
type List[Req, Item any] operation[Req]

func (l List[Req, Item]) stream() Stream[Req, Item, bool] {
	l.result = "end"
	return Stream[Req, Item, bool](l)
}

// Handle returns the handler that serves the operation with fn.
func (l List[Req, Item]) Handle(fn func(context.Context, Req, func(Item) error) error) Handler {
	return l.stream().Handle(func(ctx context.Context, in Req, send func(Item) error) (bool, error) { return true, fn(ctx, in, send) })
}

// Call sends a request and calls fn with each item. An error from fn ends it.
func (l List[Req, Item]) Call(ctx context.Context, c *Client, in Req, fn func(Item) error) error {
	_, err := l.stream().Call(ctx, c, in, fn)
	return err
}

// Job is a Stream for work that may take hours. Its items report the progress, at most once per second.
type Job[Req, Progress, Result any] operation[Req]

func (j Job[Req, Progress, Result]) stream() Stream[Req, Progress, Result] {
	j.item = "progress"
	return Stream[Req, Progress, Result](j)
}

// Handle returns the handler that serves the operation with fn, which may report progress concurrently.
func (j Job[Req, Progress, Result]) Handle(fn func(context.Context, Req, func(Progress)) (Result, error)) Handler {
	return j.stream().Handle(func(ctx context.Context, in Req, send func(Progress) error) (Result, error) {
		var mu sync.Mutex
		last := time.Now()
		return fn(ctx, in, func(p Progress) {
			mu.Lock()
			defer mu.Unlock()
			if time.Since(last) >= time.Second {
				last = time.Now()
				_ = send(p) // a failure cancels ctx
			}
		})
	})
}

// Call sends a request and waits for the result. progress may be nil.
func (j Job[Req, Progress, Result]) Call(ctx context.Context, c *Client, in Req, progress func(Progress)) (Result, error) {
	var latest any
	result, err := j.stream().Call(ctx, c, in, func(p Progress) error {
		if latest = p; progress != nil {
			progress(p)
		}
		return nil
	})
	if _, cut := errors.AsType[*StreamCutError](err); cut && operation[Req](j).has(partialResult) {
		result, _ = latest.(Result)
	}
	return result, err
}

// StreamCutError reports that a stream ended before its last line: the server stopped, or the connection broke.
type StreamCutError struct{ Err error }

func (e *StreamCutError) Error() string { return "the stream was cut off: " + e.Err.Error() }

func (e *StreamCutError) Unwrap() error { return e.Err }

// StreamError is an error that the server reports after its response has begun.
type StreamError struct{ Text string }

func (e *StreamError) Error() string { return e.Text }

// flushAfter is how long a line of a stream may wait for further lines before it is flushed.
const flushAfter = 50 * time.Millisecond

// lineWriter sends lines of JSON.
type lineWriter struct {
	w      http.ResponseWriter
	batch  bool
	cancel context.CancelFunc // ends the work when a line cannot be sent

	mu    sync.Mutex
	begun bool
	err   error
	timer *time.Timer // flushes; nil: no line is waiting
}

func (l *lineWriter) send(v any) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun {
		l.begun = true
		l.w.Header().Set("Content-Type", "application/x-ndjson")
	}
	if l.err == nil {
		l.err = json.NewEncoder(deadlineWriter{l.w}).Encode(v)
	}
	if l.err == nil && !l.batch {
		l.err = http.NewResponseController(l.w).Flush()
	}
	if l.err != nil {
		l.cancel()
	} else if l.batch && l.timer == nil {
		l.timer = time.AfterFunc(flushAfter, l.flush)
	}
	return l.err
}

func (l *lineWriter) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer = nil; l.err == nil {
		l.err = http.NewResponseController(l.w).Flush()
	}
}

// stop prevents further flushes, because the response ends.
func (l *lineWriter) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel()
	if l.err = io.ErrClosedPipe; l.timer != nil {
		l.timer.Stop()
	}
}

// lineTimeout limits the time that a client may take to read one line or block of a stream.
const lineTimeout = 30 * time.Second

// deadlineWriter gives each write its own deadline, because a server-wide write timeout does not fit a stream.
type deadlineWriter struct{ w http.ResponseWriter }

func (d deadlineWriter) Write(p []byte) (int, error) {
	_ = http.NewResponseController(d.w).SetWriteDeadline(time.Now().Add(lineTimeout))
	return d.w.Write(p)
}
