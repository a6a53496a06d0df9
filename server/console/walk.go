package console

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"cairn/s3api/client"
	"cairn/storage/base/retry"
)

// Kinds of listings, as values of client.ListQuery.Versions.
const currentOnly, allVersions = false, true

// listPage requests one page of a listing, with the credentials of a user. To save memory, k can be used again.
func (c *console) listPage(ctx context.Context, r *http.Request, p *Person, k *client.Recorder, bucket string, q client.ListQuery) (client.Page, error) {
	k.Reset()
	c.get(ctx, r, p, k, bucket, "", q.Encode())
	if k.Status != http.StatusOK {
		return client.Page{}, refusal(k)
	}
	return client.ScanPage(k.Body.Bytes())
}

// A walk survives an election, and a store that is busy.
const (
	walkTries = 6
	walkPause = 300 * time.Millisecond
)

func (c *console) listPageWithRetry(ctx context.Context, r *http.Request, p *Person, k *client.Recorder, bucket string, q client.ListQuery) (l client.Page, err error) {
	backoff := retry.Backoff{Min: walkPause, Max: time.Minute}
	for range walkTries {
		l, err = c.listPage(ctx, r, p, k, bucket, q)
		if e := client.AsError(err); e == nil || e.Status < http.StatusInternalServerError {
			break
		}
		if !backoff.Wait(ctx) {
			return l, context.Cause(ctx)
		}
	}
	return l, err
}

// walk calls fn with all entries below a prefix, in the order of their keys and one page at a time. Meanwhile, it reads
// the next page.
func (c *console) walk(r *http.Request, p *Person, bucket, prefix string, versions bool, fn func([]client.Entry) error) error {
	type answer struct {
		client.Page
		err error
	}
	ctx, cancel := context.WithCancel(r.Context())
	pages := make(chan answer, 1)
	ended := make(chan struct{})
	var panicked any
	defer func() {
		cancel()
		<-ended
		if panicked != nil { // S3 aborts a response with a panic, which net/http recovers only in the request's goroutine
			panic(panicked)
		}
	}()
	go func() {
		defer close(ended)
		defer close(pages)
		defer func() { panicked = recover() }()
		var k client.Recorder
		for q := (client.ListQuery{Versions: versions, Prefix: prefix}); ; {
			l, err := c.listPageWithRetry(ctx, r, p, &k, bucket, q)
			select {
			case pages <- answer{l, err}:
			case <-ctx.Done():
				return
			}
			if err != nil || l.Next == nil {
				return
			}
			q.After = *l.Next
		}
	}()
	for a := range pages {
		if a.err != nil {
			return a.err
		}
		if err := fn(a.Entries); err != nil {
			return err
		}
	}
	return context.Cause(r.Context())
}

// lineTimeout is how long a client may take to read a line.
const lineTimeout = 30 * time.Second

// stream sends lines of JSON during a walk. It ends when the client disconnects.
type stream struct {
	w    http.ResponseWriter
	last time.Time // when a line was sent
}

func (s *stream) send(line any) error {
	ctl := http.NewResponseController(s.w)
	_ = ctl.SetWriteDeadline(time.Now().Add(lineTimeout)) // not every connection supports it
	if err := json.NewEncoder(s.w).Encode(line); err != nil {
		return err
	}
	s.last = time.Now()
	_ = ctl.Flush()
	return nil
}

// due reports whether the client has received nothing for a moment.
func (s *stream) due() bool { return time.Since(s.last) > 250*time.Millisecond }

// lastLine is the last line of a stream: without it, the response is incomplete.
type lastLine struct {
	End     bool   `json:"end,omitempty"`
	Error   string `json:"error,omitempty"`
	Expired bool   `json:"expired,omitempty"` // the session has ended
}

// serveStream responds with a stream. work sends its lines. The route needs the pool of walks, see Routes.
func (c *console) serveStream(w http.ResponseWriter, work func(*stream) error) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	s := &stream{w: w, last: time.Now()}
	err := work(s)
	end := lastLine{End: err == nil}
	if err != nil {
		end.Error = err.Error()
		if e := client.AsError(err); e != nil {
			end.Error, end.Expired = cmp.Or(e.Message, e.Code), !isObjectError(e) && e.Status < http.StatusInternalServerError
		}
	}
	_ = s.send(end) // the client may be gone
}
