package server

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"cairn/s3api"
	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/routing"
)

// Flow control of HTTP/2. The window of a connection holds those of several streams, so an upload that cairn does not
// read now, such as one with a rate limit, does not hold back another.
const (
	http2StreamBytes     = 8 << 20 // more than TCP usually has in flight for an upload with HTTP/1.1
	http2ConnectionBytes = 8 * http2StreamBytes
)

// s3Protocols lists the protocols of the S3 address, the preferred one first. Parallel transfers over one TCP
// connection share its window, whatever HTTP/2 allows, so only clients that offer nothing else get HTTP/2.
func s3Protocols() []string { return []string{"http/1.1", "h2"} }

// narrowHTTP2 returns the settings of connections without a wide window. If the memory of sockets is bounded to unsent
// bytes for each, their windows and frames are small, too. Otherwise, they have net/http's 1 MiB.
func narrowHTTP2(unsent int) *http.HTTP2Config {
	flow := &http.HTTP2Config{WriteByteTimeout: s3api.DefaultIdleTimeout}
	if unsent > 0 && unsent < 1<<20 {
		flow.MaxReceiveBufferPerConnection, flow.MaxReadFrameSize = max(unsent, 64<<10), max(unsent, 16<<10)
	}
	return flow
}

// http2Windows is the memory in which bodies wait until they are read, which with HTTP/1.1 is the kernel's. Connections
// reserve it instead of requests, because net/http also keeps the bodies of invalid requests, which reach no handler.
type http2Windows struct {
	budget *routing.Budget
	each   int // bytes of a connection
}

func newHTTP2Windows(bytes int64) http2Windows {
	return http2Windows{routing.NewMemoryBudget(bytes), int(min(http2ConnectionBytes, bytes/2))}
}

// widen gives the connections of a server wide windows while the budget lasts. Further ones stay narrow. The
// clients are not authenticated yet, so each address has the share of an account.
func (w http2Windows) widen(srv *http.Server) {
	flow := *srv.HTTP2
	flow.MaxReceiveBufferPerConnection, flow.MaxReceiveBufferPerStream = w.each, min(http2StreamBytes, w.each/4)
	wide := &http.Server{HTTP2: &flow, ConnState: srv.ConnState, MaxHeaderBytes: srv.MaxHeaderBytes, ErrorLog: srv.ErrorLog}
	srv.BaseContext = func(net.Listener) context.Context { // net/http calls it after it has set up HTTP/2, and before it accepts
		if serve := srv.TLSNextProto["h2"]; serve != nil {
			srv.TLSNextProto["h2"] = func(settings *http.Server, c *tls.Conn, h http.Handler) {
				var memory routing.Lease
				defer memory.Release()
				if memory.Take(w.budget, routing.Caller{Account: iam.Network(c.RemoteAddr().String())}, int64(w.each)) {
					settings = wide
				}
				serve(settings, c, h)
			}
		}
		return context.Background()
	}
}
