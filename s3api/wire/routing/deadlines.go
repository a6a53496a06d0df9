package routing

import (
	"net/http"
	"time"
)

// IdleTimeout is how long a client may take to send or receive one piece of a body.
const IdleTimeout = time.Minute

const (
	readPieceBytes  = 64 << 10
	writePieceBytes = 512 << 10       // more than the pieces of the S3 API, which adapt to the client's speed
	drainTimeout    = 5 * time.Second // for the rest of a body that is not needed
)

// Deadlines disconnects clients of next that stall. The timeouts of http.Server would also end long transfers. Errors
// of deadlines are ignored here, because not every ResponseWriter has them.
func Deadlines(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t := &timedWriter{w, http.NewResponseController(w)}
		if r.ContentLength != 0 { // net/http waits for the body before it responds, even if no handler reads it
			_ = t.control.SetReadDeadline(time.Now().Add(IdleTimeout))
		}
		next.ServeHTTP(t, r)
		t.arm() // for what net/http has buffered
	})
}

// Abandon limits how long the response to a request waits for a body that is not needed.
func Abandon(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength != 0 {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(drainTimeout))
	}
}

// timedWriter has a deadline only while it writes. With HTTP/2, a deadline also ends a stream that has nothing to send.
type timedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (t *timedWriter) arm()    { _ = t.control.SetWriteDeadline(time.Now().Add(IdleTimeout)) }
func (t *timedWriter) disarm() { _ = t.control.SetWriteDeadline(time.Time{}) }

// Unwrap gives http.ResponseController access.
func (t *timedWriter) Unwrap() http.ResponseWriter { return t.ResponseWriter }

// Write implements http.ResponseWriter.
func (t *timedWriter) Write(p []byte) (n int, err error) {
	defer t.disarm()
	for {
		t.arm()
		m, err := t.ResponseWriter.Write(p[n:min(len(p), n+writePieceBytes)])
		if n += m; err != nil || n == len(p) {
			return n, err
		}
	}
}

// Flush implements http.Flusher. The next Write reports an error.
func (t *timedWriter) Flush() { _ = t.FlushError() }

// FlushError is Flush for http.ResponseController.
func (t *timedWriter) FlushError() error {
	t.arm()
	defer t.disarm()
	return t.control.Flush()
}
