// Package livetrace serves 'cairn trace'. Each node has a Hub that copies finished requests to its watchers. The node
// that an operator asks merges the streams of all nodes. Nothing is stored.
//
// A request never waits for a watcher. If a watcher's queue is full, the request is only counted.
package livetrace

import (
	"context"
	"sync/atomic"

	"cairn/s3api"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

const (
	watchersMax = 16   // on one node
	queueMax    = 2048 // requests that wait for one watcher
	batchMax    = 256  // requests in one message
)

// Hub implements s3api.Tracer. The zero value is ready to use.
type Hub struct {
	count    atomic.Int32
	watchers [watchersMax]atomic.Pointer[watcher]
}

type watcher struct {
	filter  status.TraceFilter
	queue   chan *status.TracedRequest
	dropped atomic.Int64
	lagging chan struct{} // signals that dropped has risen
}

// Send receives events. An error ends the trace.
type Send func([]status.TraceEvent) error

// Watched implements s3api.Tracer.
func (h *Hub) Watched() bool { return h.count.Load() > 0 }

// Trace implements s3api.Tracer.
func (h *Hub) Trace(c *s3api.Call) {
	var r *status.TracedRequest
	for i := range h.watchers {
		w := h.watchers[i].Load()
		if w == nil || !matches(&w.filter, c) {
			continue
		}
		if len(w.queue) == queueMax {
			w.drop()
			continue
		}
		if r == nil {
			r = describe(c)
		}
		select {
		case w.queue <- r:
		default:
			w.drop()
		}
	}
}

func (w *watcher) drop() {
	w.dropped.Add(1)
	select {
	case w.lagging <- struct{}{}:
	default:
	}
}

// Watch sends the matching requests of this node until ctx ends or send fails. It always returns an error.
func (h *Hub) Watch(ctx context.Context, filter status.TraceFilter, send Send) error {
	w := &watcher{filter: filter, queue: make(chan *status.TracedRequest, queueMax), lagging: make(chan struct{}, 1)}
	slot := 0
	for !h.watchers[slot].CompareAndSwap(nil, w) {
		if slot++; slot == watchersMax {
			return errs.Newf(errs.Busy, "", "", "the node already serves %d traces: stop one of them", watchersMax)
		}
	}
	defer h.watchers[slot].Store(nil)
	h.count.Add(1)
	defer h.count.Add(-1)
	err := send([]status.TraceEvent{{Watching: true}})
	for err == nil {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-w.lagging:
			if n := w.dropped.Swap(0); n > 0 {
				err = send([]status.TraceEvent{{Dropped: n}})
			}
		case r := <-w.queue:
			batch := []status.TraceEvent{{Request: r}}
			for len(batch) < batchMax && len(w.queue) > 0 {
				batch = append(batch, status.TraceEvent{Request: <-w.queue})
			}
			err = send(batch)
		}
	}
	return err
}
