package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"cairn/s3api/routing"
	"cairn/server/status"
	"cairn/storage/errs"
)

// TargetSpec is the configuration of a target.
type TargetSpec struct {
	Name        string            `json:"name"`
	Kind        string            `json:"kind"`
	Settings    map[string]string `json:"settings,omitempty"`
	Secrets     map[string]string `json:"secrets,omitempty"`
	WhenFull    string            `json:"when_full,omitempty"` // drop (also if empty) or hold
	QueueMax    uint64            `json:"queue_max,omitempty"` // 0: the default
	MaxAge      string            `json:"max_age,omitempty"`   // a duration; empty: the default
	CloudEvents bool              `json:"cloudevents,omitempty"`
	Replace     bool              `json:"replace,omitempty"`
}

// StreamQuery selects the events to stream, see events.TailQuery.
type StreamQuery struct {
	Bucket string
	From   string
	Follow bool
}

// ReplayQuery selects the events to send again, see events.ReplayQuery.
type ReplayQuery struct {
	Target string
	From   string
	Bucket string
	Dead   bool
}

// Limits of requests about events.
const (
	DeadEventsMax = 100_000
	deadDefault   = 1000
)

// ReplayLine is one line of the response to /v1/events/replay. Exactly one of the first two fields is set: in the last
// line, Done or an error.
type ReplayLine struct {
	Progress *status.ReplayProgress `json:"progress,omitempty"`
	Done     *status.ReplayProgress `json:"done,omitempty"` // the final progress, even with an error
	Error    string                 `json:"error,omitempty"`
}

// StreamLine is one line of the response to /v1/events/stream and /v1/events/dead.
type StreamLine struct {
	*status.EventLine
	Dead  *status.DeadEvent `json:"dead,omitempty"`
	End   bool              `json:"end,omitempty"` // the last line of a complete stream
	Error string            `json:"error,omitempty"`
}

func (h *handler) handleEvents(mux *routing.Mux) {
	mux.HandleFunc("GET /v1/events/targets", h.eventTargets)
	mux.HandleFunc("PUT /v1/events/targets", h.putEventTarget)
	mux.HandleFunc("DELETE /v1/events/targets/{name}", h.removeEventTarget)
	mux.HandleFunc("POST /v1/events/targets/{name}/test", h.testEventTarget)
	mux.HandleFunc("GET /v1/events/status", h.eventsStatus)
	mux.HandleFunc("GET /v1/events/stream", h.streamEvents)
	mux.HandleFunc("GET /v1/events/dead", h.deadEvents)
	mux.HandleFunc("POST /v1/events/replay", h.replayEvents)
}

func (h *handler) eventTargets(w http.ResponseWriter, r *http.Request) {
	all, err := h.backend.EventTargets(r.Context())
	if err != nil {
		eventCodes().refuse(w, err)
		return
	}
	h.answer(w, all)
}

func (h *handler) putEventTarget(w http.ResponseWriter, r *http.Request) {
	spec := &TargetSpec{}
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	if err := dec.Decode(spec); err != nil {
		http.Error(w, "the target: "+errs.Message(err), http.StatusBadRequest)
		return
	}
	if err := h.backend.PutEventTarget(r.Context(), spec); err != nil {
		eventCodes().refuse(w, err)
		return
	}
	h.answer(w, struct{}{})
}

func (h *handler) removeEventTarget(w http.ResponseWriter, r *http.Request) {
	force, ok := flag(w, r, "force")
	if !ok {
		return
	}
	if err := h.backend.RemoveEventTarget(r.Context(), r.PathValue("name"), force); err != nil {
		eventCodes().refuse(w, err)
		return
	}
	h.answer(w, struct{}{})
}

// flag reads a boolean parameter, which is false by default. If the value is invalid, flag sends an error response and
// returns ok=false.
func flag(w http.ResponseWriter, r *http.Request, name string) (v, ok bool) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return false, true
	}
	v, err := strconv.ParseBool(text)
	if err != nil {
		http.Error(w, name+" must be true or false", http.StatusBadRequest)
	}
	return v, err == nil
}

func (h *handler) testEventTarget(w http.ResponseWriter, r *http.Request) {
	if err := h.backend.TestEventTarget(r.Context(), r.PathValue("name")); err != nil {
		eventCodes().refuse(w, err)
		return
	}
	h.answer(w, struct{}{})
}

func (h *handler) eventsStatus(w http.ResponseWriter, r *http.Request) {
	s, err := h.backend.EventsStatus(r.Context())
	if err != nil {
		eventCodes().refuse(w, err)
		return
	}
	h.answer(w, s)
}

// streamEvents streams events up to the newest one or, with follow, until the client disconnects. It flushes lines at
// the latest when there is a short pause.
func (h *handler) streamEvents(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	follow, ok := flag(w, r, "follow")
	if !ok {
		return
	}
	out := &batchedLines{out: lines{w: w}}
	defer out.stop()
	err := h.backend.StreamEvents(r.Context(), StreamQuery{Bucket: form.Get("bucket"), From: form.Get("from"), Follow: follow}, func(l *status.EventLine) error {
		return out.send(StreamLine{EventLine: l})
	})
	if cause := context.Cause(r.Context()); errs.Is(cause, errs.AccessDenied) {
		err = cause
	}
	h.endStream(out, w, err)
}

func (h *handler) deadEvents(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	limit := deadDefault
	if text := form.Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > DeadEventsMax {
			http.Error(w, fmt.Sprintf("limit is %s: want a number up to %d", text, DeadEventsMax), http.StatusBadRequest)
			return
		}
	}
	out := &batchedLines{out: lines{w: w}}
	defer out.stop()
	err := h.backend.DeadEvents(r.Context(), form.Get("target"), limit, func(d *status.DeadEvent) error { return out.send(StreamLine{Dead: d}) })
	h.endStream(out, w, err)
}

// endStream ends a stream with a line that reports whether the stream is complete.
func (h *handler) endStream(out *batchedLines, w http.ResponseWriter, err error) {
	switch {
	case err != nil && !out.begun():
		eventCodes().refuse(w, err)
		return
	case err != nil:
		err = out.send(StreamLine{Error: errs.Message(err)})
	default:
		err = out.send(StreamLine{End: true})
	}
	if err != nil {
		h.cfg.Logger.Debug("event stream not sent", "error", err)
	}
}

func (h *handler) replayEvents(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	dead, ok := flag(w, r, "dead")
	if !ok {
		return
	}
	if dead && form.Get("from") != "" {
		http.Error(w, "from is of events that are kept; dead letters are all sent again", http.StatusBadRequest)
		return
	}
	out := lines{w: w}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	last := time.Now()
	p, err := h.backend.ReplayEvents(ctx, ReplayQuery{Target: form.Get("target"), From: form.Get("from"), Bucket: form.Get("bucket"), Dead: dead}, func(p status.ReplayProgress) {
		if now := time.Now(); now.Sub(last) >= time.Second {
			last = now
			if out.send(ReplayLine{Progress: &p}) != nil {
				cancel()
			}
		}
	})
	switch {
	case err != nil && !out.begun && p == (status.ReplayProgress{}):
		eventCodes().refuse(w, err)
		return
	case err != nil:
		err = out.send(ReplayLine{Done: &p, Error: errs.Message(err)})
	default:
		err = out.send(ReplayLine{Done: &p})
	}
	if err != nil {
		h.cfg.Logger.Debug("replay result not sent", "error", err)
	}
}

// flushAfter is how long a line of a stream may wait for further lines before it is flushed.
const flushAfter = 50 * time.Millisecond

// batchedLines sends lines of JSON. It flushes lines together if they follow each other quickly.
type batchedLines struct {
	mu    sync.Mutex
	out   lines
	err   error
	timer *time.Timer // flushes; nil: no line is waiting
	ended bool
}

func (b *batchedLines) begun() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.out.begun
}

func (b *batchedLines) send(v any) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.err = b.out.write(v)
	}
	if b.err == nil && b.timer == nil {
		b.timer = time.AfterFunc(flushAfter, b.flush)
	}
	return b.err
}

func (b *batchedLines) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timer = nil
	if !b.ended && b.err == nil {
		b.err = http.NewResponseController(b.out.w).Flush()
	}
}

// stop prevents further flushes, because the response ends.
func (b *batchedLines) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	if b.timer != nil {
		b.timer.Stop()
	}
}
