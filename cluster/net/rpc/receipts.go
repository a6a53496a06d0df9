package rpc

import (
	"net"
	"sync"
	"time"
)

const (
	receiptAfter     = 400 * time.Millisecond // well below ClientConfig.Silence
	frameHeaderBytes = 9                      // of HTTP/2; the first three are the length of the payload

	// receiptFrame acknowledges an HTTP/2 PING that was never sent. The clients of all releases ignore it.
	receiptFrame = "\x00\x00\x08\x06\x01\x00\x00\x00\x00" + "receipt."
)

// receipts is the server's end of an HTTP/2 connection. While bytes arrive and the server has nothing to say, it sends
// signs of life. Otherwise, the caller would take a large message on a slow link for a failure: its ping waits behind
// the message, and gRPC reports no progress within one.
type receipts struct {
	net.Conn

	// gRPC has one reader and one writer. The reader never waits for the lock.
	mu         sync.Mutex
	unanswered time.Time // of the first read since the last write, or zero
	frames     frameCursor
}

func (c *receipts) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n == 0 || !c.mu.TryLock() {
		return n, err
	}
	defer c.mu.Unlock()
	switch {
	case c.unanswered.IsZero():
		c.unanswered = time.Now()
	case time.Since(c.unanswered) >= receiptAfter && c.frames.between():
		c.unanswered = time.Now()
		_, _ = c.Conn.Write([]byte(receiptFrame)) // the next read or write fails, too
	}
	return n, err
}

func (c *receipts) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unanswered = time.Time{}
	c.frames.advance(b)
	return c.Conn.Write(b)
}

// frameCursor follows the boundaries of frames in a stream of HTTP/2.
type frameCursor struct {
	header  [frameHeaderBytes]byte // of the current or last frame
	filled  int                    // bytes of an incomplete header
	payload int                    // bytes until the end of the frame
}

func (f *frameCursor) advance(b []byte) {
	for len(b) > 0 {
		n := min(f.payload, len(b))
		f.payload -= n
		b = b[n:]
		n = copy(f.header[f.filled:], b)
		b = b[n:]
		if f.filled += n; f.filled == frameHeaderBytes {
			f.filled, f.payload = 0, int(f.header[0])<<16|int(f.header[1])<<8|int(f.header[2])
		}
	}
}

// between reports whether any frame may come next. Nothing may interrupt a block of headers (RFC 9113, section 4.3).
func (f *frameCursor) between() bool {
	const headers, continuation, endHeaders = 0x1, 0x9, 0x4
	kind, flags := f.header[3], f.header[4]
	return f.filled == 0 && f.payload == 0 && (kind != headers && kind != continuation || flags&endHeaders != 0)
}
