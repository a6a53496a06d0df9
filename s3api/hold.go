package s3api

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
)

// holder is a connection that can delay written data until more follows (server/netutil/conns).
type holder interface {
	Hold()
	Collect(n int)
	Release() error
}

type holderKey struct{}

// gathered is the size up to which net/http always sends a body in one piece with the headers.
const gathered = 3 << 10

// ConnContext is for http.Server. It allows small responses to be sent in one piece, and fast clients to get large
// pieces from the beginning.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	ctx = context.WithValue(ctx, lastDownloadKey{}, &lastDownload{})
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	if h, ok := c.(holder); ok {
		return context.WithValue(ctx, holderKey{}, h)
	}
	return ctx
}

// inOnePiece sends a response with a body of this many bytes in one system call, if it is small. net/http buffers 4
// KiB. So headers and an object of 4 KiB would take two system calls, and would wake the client twice. The returned
// function ends this. If whole is true, the response is complete and is sent.
func (q *request) inOnePiece(bytes int64) func(whole bool) error {
	h, ok := q.r.Context().Value(holderKey{}).(holder)
	if !ok || bytes < gathered || bytes > min(pieceBytes, q.throttle.credit) || q.r.ProtoMajor != 1 {
		return func(bool) error { return nil }
	}
	h.Hold()
	return func(whole bool) error {
		if whole { // the entry of a ZIP download cannot be flushed
			if err := http.NewResponseController(q.w).Flush(); err != nil && !errors.Is(err, http.ErrNotSupported) {
				return err
			}
		}
		return h.Release()
	}
}

// bufferedMax is more than net/http keeps of a write in its buffers.
const bufferedMax = 8 << 10

// writePiece writes a piece of the body. TLS makes a system call for each record of 16 KiB, so those of a large piece
// are collected. Only fast clients get such pieces, and so occupy the memory for that.
func (q *request) writePiece(p []byte) (int, error) {
	if q.r.TLS == nil || len(p) <= pieceBytes || q.r.ProtoMajor != 1 {
		return q.w.Write(p)
	}
	h, ok := q.r.Context().Value(holderKey{}).(holder)
	if !ok {
		return q.w.Write(p)
	}
	h.Collect(len(p) - bufferedMax)
	n, err := q.w.Write(p)
	return n, errors.Join(err, h.Release())
}
