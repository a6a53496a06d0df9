package conns

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"
)

const (
	drainQuiet          = 10 * time.Millisecond  // without a new connection: then all that clients have opened are accepted
	drainMax            = 100 * time.Millisecond // of accepting connections while new ones keep coming
	backlogMax          = 2 * time.Second        // after drainMax, while the system still has connections that were not accepted
	firstRequestTimeout = 5 * time.Second        // from the start of a connection; after that, net/http counts it as idle, too
	pollInterval        = 5 * time.Millisecond
)

// drainState is the state of a Listener during Shutdown: it accepts the connections that clients have already opened,
// and closes.
type drainState struct {
	until  atomic.Int64 // when to stop accepting, unix ns; 0: the end has not begun
	closed atomic.Bool
	silent atomic.Int64 // connections without any request yet
}

// Shutdown ends the server of l after the requests in progress, and after those of clients that are about to send one.
// end is http.Server.Shutdown. On its own, that disconnects clients whose connections are open but not accepted yet, or
// whose first request it has not read. Then a client that cannot send its body again would fail at each restart of a
// node. Shutdown passes ctx to end and returns its error.
func (l *Listener) Shutdown(ctx context.Context, end func(context.Context) error) error {
	now := time.Now()
	l.end.until.Store(now.Add(drainMax).UnixNano())
	if d, ok := l.Listener.(interface{ SetDeadline(time.Time) error }); !ok || d.SetDeadline(now) != nil {
		l.Close()
	}
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	// Twice, because net/http reports a request a moment before it decides whether to serve it.
	for none := 0; none < 2 && ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-poll.C:
		}
		if time.Since(now) > 2*drainMax && !l.mustKeepAccepting() {
			l.Close() // nothing accepts connections any longer
		}
		if none++; !l.end.closed.Load() || l.awaitsFirstRequest() {
			none = 0
		}
	}
	return end(ctx)
}

// awaitsFirstRequest reports whether a client has connected recently and not sent a request yet.
func (l *Listener) awaitsFirstRequest() bool {
	if l.end.silent.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	since := time.Now().Add(-firstRequestTimeout).UnixNano()
	for c := range l.mu.open {
		if c.silent.Load() && c.idle.Load() > since {
			return true
		}
	}
	return false
}

// acceptLast decides what to do when Accept has failed with err. waited reports whether Accept has already waited for
// the last connections. If acceptLast returns nil, Accept tries again.
func (l *Listener) acceptLast(err error, waited bool) error {
	until := l.end.until.Load()
	if until == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	now := time.Now()
	if (waited || now.UnixNano() > until) && !l.mustKeepAccepting() {
		l.Close()
		return net.ErrClosed
	}
	return l.Listener.(interface{ SetDeadline(time.Time) error }).SetDeadline(now.Add(drainQuiet))
}

// mustKeepAccepting reports whether the listener must stay open for connections that clients have already opened.
// Deadlines do not show that: on a busy machine, they can pass before Accept has asked the system.
func (l *Listener) mustKeepAccepting() bool {
	return time.Now().UnixNano() < l.end.until.Load()+int64(backlogMax) && hasBacklog(l.Listener)
}

// Close closes the listener, but not its connections. It may be called again.
func (l *Listener) Close() error {
	if l.end.closed.Swap(true) {
		return nil
	}
	return l.Listener.Close()
}

// markUsed records that a client has used its connection.
func (c *conn) markUsed() {
	if c.silent.Load() && c.silent.Swap(false) {
		c.l.end.silent.Add(-1)
	}
}
