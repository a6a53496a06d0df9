package routing

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/storage/base/retry"
)

// MuxBytesMax is the default memory for the documents of all requests of a Mux, received and decoded. One request counts
// with at most half of it, so that it succeeds alone. A route that needs much more than that must have a small Pool.
const MuxBytesMax = 64 << 20

// A GET reads rows and builds a response from them, so only a few run at the same time: one for each bytesPerPage of
// MuxConfig.BytesMax. The others wait.
const (
	bytesPerPage = 1 << 20
	pagesMin     = 3
	pageWait     = 10 * time.Second
)

// Requests returns the pool of routes that need no smaller one.
func Requests() Pool { return Pool{Of: "requests", Max: 1024} }

// MuxConfig contains the parts of a Mux. All except BytesMax, Recheck and Open are required.
type MuxConfig struct {
	Routes []Route
	// BytesMax is the memory for documents, which also limits the size of each one; 0 is MuxBytesMax.
	BytesMax int64
	// Authorize checks the caller against the route's row, without reading the body. It returns the request for the
	// handler, or nil after it has sent an error.
	Authorize func(http.ResponseWriter, *http.Request, *Route) (*http.Request, Caller)
	// Recheck is called every second while a GET runs. An error cancels the request's context, with that as its cause.
	Recheck func(*http.Request, *Route) error
	// Open authenticates the complete body of an authorized request, and returns the document in it, which is no longer.
	// With it, no route can have a Stream.
	Open func(r *http.Request, body []byte) ([]byte, error)
	// Refuse sends an error in the API's form.
	Refuse func(w http.ResponseWriter, r *http.Request, status int, message string)
}

// Mux is an http.ServeMux that accepts only routes with a row. A handler runs after its request is authorized, has a
// slot, and has delivered a body within the limits.
type Mux struct {
	cfg    MuxConfig
	mux    http.ServeMux
	memory *Budget
	pools  map[Pool]*Budget
	pages  *semaphore.Weighted
}

// NewMux returns a Mux without handlers.
func NewMux(cfg MuxConfig) *Mux {
	cfg.BytesMax = cmp.Or(cfg.BytesMax, MuxBytesMax)
	pages := semaphore.NewWeighted(max(cfg.BytesMax/bytesPerPage, pagesMin))
	return &Mux{cfg: cfg, pages: pages, memory: NewMemoryBudget(cfg.BytesMax), pools: map[Pool]*Budget{}}
}

// ServeHTTP implements http.Handler.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) { m.mux.ServeHTTP(w, r) }

// HandleFunc registers the handler of a row. Like http.ServeMux, it panics if the pattern is not valid.
func (m *Mux) HandleFunc(pattern string, next http.HandlerFunc) {
	i := slices.IndexFunc(m.cfg.Routes, func(r Route) bool { return r.Pattern == pattern })
	if i < 0 || m.cfg.Routes[i].Access == ByPolicy && m.cfg.Routes[i].Action == "" {
		panic(fmt.Sprintf("the route %q has no row that says who may use it: add one to Routes of its package", pattern))
	}
	route := &m.cfg.Routes[i]
	if route.Body.Format == Stream && m.cfg.Open != nil {
		panic(fmt.Sprintf("the body of the route %q would not be authenticated: give it a format with a limit", pattern))
	}
	if m.pools[route.Pool] == nil {
		m.pools[route.Pool] = NewSlotBudget(route.Pool.Max)
	}
	slots := m.pools[route.Pool]
	m.mux.HandleFunc(pattern, func(w http.ResponseWriter, sent *http.Request) {
		r, caller := m.cfg.Authorize(w, sent, route)
		if r == nil {
			Abandon(w, sent)
			return
		}
		var slot, memory Lease
		defer slot.Release()
		defer memory.Release()
		if !slot.Take(slots, caller, 1) {
			m.refuse(w, r, http.StatusTooManyRequests, route.Pool.Full())
			return
		}
		if route.Body.Format != Stream && r.ContentLength != 0 {
			hold := func(n int64) bool { return memory.TakeCapped(m.memory, caller, min(n, MuxBytesMax/2-memory.n)) }
			doc, status, err := m.read(w, r, &route.Body, hold)
			if err != nil {
				m.refuse(w, r, status, err)
				return
			}
			r = r.WithContext(r.Context()) // a copy: net/http looks at the original body
			r.Body = io.NopCloser(bytes.NewReader(doc))
		}
		if needsPage(r, route) {
			if !m.awaitPage(r.Context()) {
				m.refuse(w, r, http.StatusServiceUnavailable, NoMemory(m.cfg.BytesMax))
				return
			}
			defer m.pages.Release(1)
		}
		if m.cfg.Recheck != nil && r.Method == http.MethodGet && route.Access != Public { // a change must not end halfway
			ctx, cancel := context.WithCancelCause(r.Context())
			defer cancel(nil)
			r = r.WithContext(ctx)
			go m.recheck(r.Clone(ctx), route, cancel)
		}
		next(w, r)
	})
}

// needsPage reports whether a request may be a listing. Routes with their own pool run for long, and the pool limits
// them. Anonymous callers must not be able to keep others waiting.
func needsPage(r *http.Request, route *Route) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	return reads && !route.NoPage && route.Access != Public && route.Pool == Requests()
}

func (m *Mux) awaitPage(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, pageWait)
	defer cancel()
	return m.pages.Acquire(ctx, 1) == nil
}

// recheck ends a request when its caller has lost the access, because a stream can last forever.
func (m *Mux) recheck(r *http.Request, route *Route, cancel context.CancelCauseFunc) {
	for {
		if !retry.Sleep(r.Context(), time.Second) {
			return
		}
		if err := m.cfg.Recheck(r, route); err != nil {
			cancel(err)
		}
	}
}

// Full returns the error for a request that gets no slot.
func (p Pool) Full() error {
	return fmt.Errorf("too many %s are already running on this server, whose users share the limit of %d: try again when one has ended", p.Of, p.Max)
}

func (m *Mux) refuse(w http.ResponseWriter, r *http.Request, status int, err error) {
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	Abandon(w, r)
	m.cfg.Refuse(w, r, status, err.Error())
}

// read returns a document for which hold has reserved the memory, or an error with its status. Memory grows with the
// received bytes, not with the announced length.
func (m *Mux) read(w http.ResponseWriter, r *http.Request, limits *Body, hold func(int64) bool) (doc []byte, status int, err error) {
	if err := m.checkSize(r.ContentLength, limits); err != nil {
		return nil, http.StatusBadRequest, err
	}
	control := http.NewResponseController(w)
	var in bytes.Buffer
	for err == nil {
		piece := int64(min(max(in.Len(), bytes.MinRead), readPieceBytes))
		if !hold(piece) {
			return nil, http.StatusTooManyRequests, NoMemory(m.cfg.BytesMax)
		}
		_ = control.SetReadDeadline(time.Now().Add(IdleTimeout))
		_, err = io.CopyN(&in, r.Body, piece)
		if err := m.checkSize(int64(in.Len()), limits); err != nil {
			return nil, http.StatusBadRequest, err
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, http.StatusRequestTimeout, fmt.Errorf("the request's body stalled beyond the limit of %.0f seconds", IdleTimeout.Seconds())
	} else if err != io.EOF {
		return nil, http.StatusBadRequest, fmt.Errorf("the request's body is incomplete: %w", err)
	}
	_ = control.SetReadDeadline(time.Time{}) // it would cancel a handler that takes long
	if doc = in.Bytes(); m.cfg.Open != nil {
		if doc, err = m.cfg.Open(r, doc); err != nil {
			return nil, http.StatusBadRequest, err
		}
	}
	size, err := limits.Measure(doc)
	if err != nil {
		return nil, http.StatusBadRequest, err
	}
	if !hold(size) {
		return nil, http.StatusTooManyRequests, NoMemory(m.cfg.BytesMax)
	}
	return doc, 0, nil
}

// checkSize rejects a body that exceeds the limit of its route, or that this server has too little memory to decode.
func (m *Mux) checkSize(n int64, limits *Body) error {
	switch {
	case n > limits.BytesMax:
		return limits.TooLarge()
	case n > m.cfg.BytesMax:
		return fmt.Errorf("the request's body exceeds the limit of %d bytes that this server's memory allows: give it more", m.cfg.BytesMax)
	}
	return nil
}

// NoMemory returns the error for a request that gets no memory from a budget of this size.
func NoMemory(bytesMax int64) error {
	return fmt.Errorf("too many large documents are in progress on this server, whose users share the limit of %d bytes: try again", bytesMax)
}
