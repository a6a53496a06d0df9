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
	stopping, stop := context.WithCancel(context.Background())
	srv.RegisterOnShutdown(stop)
	serve := func(_ *http.Server, c *tls.Conn, _ http.Handler) {
		var memory routing.Lease
		defer memory.Release()
		settings := srv.HTTP2
		if memory.Take(w.budget, routing.Caller{Account: iam.Network(c.RemoteAddr().String())}, int64(w.each)) {
			settings = &flow
		}
		serveHTTP2(stopping, srv, settings, c)
	}
	srv.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": serve}
}

// serveHTTP2 serves a connection of srv until it is closed, and shuts it down in order when stopping ends. The
// connection gets a server of its own, because net/http has only one set of windows for each.
func serveHTTP2(stopping context.Context, srv *http.Server, settings *http.HTTP2Config, c *tls.Conn) {
	closed := make(chan struct{})
	own := &http.Server{
		Handler: srv.Handler, HTTP2: settings, IdleTimeout: srv.IdleTimeout, MaxHeaderBytes: srv.MaxHeaderBytes,
		ConnContext: srv.ConnContext, ErrorLog: srv.ErrorLog,
	}
	own.ConnState = func(c net.Conn, state http.ConnState) {
		switch state {
		case http.StateActive, http.StateIdle: // srv reports the other states itself
			srv.ConnState(c, state)
		case http.StateClosed:
			close(closed)
		default:
		}
	}
	_ = own.Serve(&oneConnection{Conn: c}) // it returns at once, and the connection continues
	defer context.AfterFunc(stopping, func() { _ = own.Shutdown(context.Background()) })()
	<-closed
}

// oneConnection is a listener that accepts its connection, and then ends.
type oneConnection struct {
	net.Conn
	accepted bool
}

func (l *oneConnection) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true
	return l.Conn, nil
}

func (l *oneConnection) Addr() net.Addr { return l.LocalAddr() }
func (l *oneConnection) Close() error   { return nil }
