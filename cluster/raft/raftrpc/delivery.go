package raftrpc

import (
	"sync"
	"time"
)

const (
	// undeliveredMax is how long appends may fail while heartbeats pass. It covers a reconnect after a reset or restart.
	undeliveredMax = 2 * time.Second
	// failureFresh is how long a failure counts. A blocked append fails again within this time.
	failureFresh = 5 * time.Second
)

// delivery notices a link that carries heartbeats but no appends, as with a wrong MTU. The heartbeats must then stop.
// Otherwise, they would keep a leader in office that can commit nothing.
type delivery struct {
	mu    sync.Mutex
	since time.Time // first response to a heartbeat during the present failures, or zero
	last  time.Time // latest failure of the stream of appends, or zero after a response on it
}

func (d *delivery) succeeded() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.since, d.last = time.Time{}, time.Time{}
}

func (d *delivery) failed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.last) >= failureFresh {
		d.since = time.Time{}
	}
	d.last = time.Now()
}

func (d *delivery) heartbeatPassed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.since.IsZero() && !d.last.IsZero() {
		d.since = time.Now()
	}
}

func (d *delivery) blocked() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.since.IsZero() && d.last.Sub(d.since) >= undeliveredMax && time.Since(d.last) < failureFresh
}
