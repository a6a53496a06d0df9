package rpc

import (
	"net"
	"os"
	"time"
)

const (
	// windowSpan is how much of its recent rate a lane may have in flight. It is the round trip of a full link, however
	// many lanes share it, and so must be well below the deadlines of heartbeats, renewals and handshakes.
	windowSpan     = 400 * time.Millisecond
	windowQueueMin = 150 * time.Millisecond // the span is at least this much longer than the round trip of an idle link

	windowMin       = 32 << 10  // the least that TCP needs to recover from a loss without a timeout
	windowRestart   = 128 << 10 // after a pause, in which the link may have become slow
	windowGrowthMax = 4         // factor per round trip

	windowPollMin = 250 * time.Microsecond
	windowPollMax = 16 * time.Millisecond
)

// SendQueue is the sending side of a transport. A connection of package netsim is one itself.
type SendQueue interface {
	// Unacknowledged returns the bytes that were written and have not reached the other machine, or 0 if that is unknown.
	Unacknowledged() int
	// RoundTrip returns the shortest round trip that was seen, or 0 if that is unknown.
	RoundTrip() time.Duration
}

// sendQueueOf returns nil if the system does not show the connection's queue.
func sendQueueOf(conn net.Conn) SendQueue {
	switch c := conn.(type) {
	case *countedConn:
		return sendQueueOf(c.Conn)
	case resetWatcher:
		return sendQueueOf(c.Conn)
	case SendQueue:
		return c
	}
	return kernelSendQueue(conn)
}

// sendWindow limits the bytes that a lane has in flight to those that are acknowledged within a span. TCP alone sends
// until a router drops packets, so every other connection would wait for the whole length of that router's queue. Once
// per round trip, the window is scaled by the ratio of the span to that round trip, as in FAST TCP.
type sendWindow struct {
	queue SendQueue // nil: there is no limit
	span  time.Duration

	size     int
	inFlight int // at the last update, plus what was admitted since
	updated  time.Time
	poll     time.Duration

	// The sample consists of the bytes that were in flight at a moment. Its round trip ends when none of them is left.
	sampled           time.Time
	sample, remaining int
}

func newSendWindow(queue SendQueue) sendWindow {
	w := sendWindow{queue: queue, span: windowSpan, size: windowRestart, poll: windowPollMin}
	if queue != nil {
		w.span = max(w.span, queue.RoundTrip()+windowQueueMin)
	}
	return w
}

// admit waits for room, and returns how many of n bytes may be written. It fails after laneStall without progress. It
// polls, because the kernel wakes no writer for an acknowledgment.
func (w *sendWindow) admit(n int) (int, error) {
	if w.queue == nil || w.inFlight+n <= windowMin {
		w.inFlight += n
		return n, nil
	}
	w.update()
	for moved, acknowledged := w.updated, 0; w.size-w.inFlight < min(n, w.size/8); {
		time.Sleep(w.poll)
		w.poll = min(2*w.poll, windowPollMax)
		if acknowledged += w.update(); acknowledged >= laneProgress {
			moved, acknowledged = w.updated, 0
		} else if w.updated.Sub(moved) >= laneStall {
			return 0, os.ErrDeadlineExceeded
		}
	}
	n = min(n, w.size-w.inFlight)
	if w.inFlight += n; w.remaining == 0 {
		w.sampled, w.sample, w.remaining = w.updated, w.inFlight, w.inFlight
	} else if w.remaining == w.sample && w.updated.Sub(w.sampled) < windowPollMax { // a burst of writes is one sample
		w.sample, w.remaining = w.inFlight, w.inFlight
	}
	return n, nil
}

// update adapts the size, and returns the bytes that were acknowledged since the last call.
func (w *sendWindow) update() (acknowledged int) {
	now, inFlight := time.Now(), w.queue.Unacknowledged()
	acknowledged, idle := max(0, w.inFlight-inFlight), inFlight < windowMin/2
	if w.remaining > 0 {
		w.remaining = max(0, w.remaining-acknowledged)
		w.resize(now.Sub(w.sampled), idle)
	}
	if idle {
		if w.poll = windowPollMin; now.Sub(w.updated) > w.span {
			w.size = min(w.size, windowRestart)
		}
	}
	w.inFlight, w.updated = inFlight, now
	return acknowledged
}

// resize applies the age of the sample. If the lane is idle, the round trip may have been much shorter than that.
func (w *sendWindow) resize(age time.Duration, idle bool) {
	fitting := int(int64(w.sample) * int64(w.span) / int64(max(age, w.span/windowGrowthMax)))
	switch {
	case age > w.span && (w.remaining > 0 || !idle):
		w.size = max(windowMin, min(w.size, fitting))
	case w.remaining == 0:
		w.size = max(w.size, fitting)
	}
}

// windowedConn is a connection of class Bulk, which carries snapshots. Without a window, they could fill the link so
// that no lane opens. gRPC writes from one goroutine.
type windowedConn struct {
	net.Conn
	window sendWindow
}

// withWindow limits conn, which is raw or TLS over it, if its class needs that.
func withWindow(class Class, raw, conn net.Conn) net.Conn {
	if class != Bulk {
		return conn
	}
	return &windowedConn{conn, newSendWindow(sendQueueOf(raw))}
}

func (c *windowedConn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		var n int
		if n, err = c.window.admit(len(p) - written); err == nil {
			n, err = c.Conn.Write(p[written : written+n])
		}
		written += n
	}
	return written, err
}
