package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"cairn/server/netutil/conns"
)

const (
	// startGrace is how long clients wait for a start before they get 503. Most starts are shorter.
	startGrace = 3 * time.Second
	// startDrain is how long the connections that a starting server has accepted may take to get their response.
	startDrain = 5 * time.Second
)

const startingResponse = `<?xml version="1.0" encoding="UTF-8"?>
<Error><Code>ServiceUnavailable</Code><Message>The server is starting. Its log shows what it is waiting for.</Message></Error>`

// rejectWhileStarting responds to clients with 503 until stop is called. A start can wait for a drive or for other nodes
// without a limit, and clients would hang in the backlog of the listeners. stop replaces the listeners in at with those
// that the server must use from then on. It waits for no client.
func (s *Server) rejectWhileStarting(ctx context.Context, at *listeners) (stop func()) {
	all := []*net.Listener{&at.s3}
	if at.websites != nil {
		all = append(all, &at.websites.listener)
	}
	if at.console != nil {
		all = append(all, &at.console)
	}
	starting, opened := context.WithCancel(ctx)
	var loans sync.WaitGroup
	for _, l := range all {
		loans.Go(func() {
			select {
			case <-starting.Done():
			case <-time.After(startGrace):
				*l = s.rejectClients(starting, *l)
			}
		})
	}
	return func() {
		opened()
		loans.Wait()
	}
}

// rejectClients responds with 503 until ctx ends, and returns the listener that continues l.
func (s *Server) rejectClients(ctx context.Context, l net.Listener) net.Listener {
	loan := &lentListener{Listener: l, ctx: ctx}
	limited := conns.Limit(loan, s.files.Admin, "starting", s.env.Logger)
	srv := s.clientServer(http.HandlerFunc(respondStarting), limited)
	srv.SetKeepAlivesEnabled(false)              // the next request may find the store open
	_ = s.serveClients(srv, limited, "http/1.1") // the open server meets a lasting error again, and reports it
	time.AfterFunc(startDrain, func() { srv.Close() })
	return &returnedListener{Listener: l, pending: loan.pending}
}

func respondStarting(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set("Retry-After", "5")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, startingResponse) // the client has left
}

// accepted is the result of a call of Accept.
type accepted struct {
	conn net.Conn
	err  error
}

// lentListener accepts the connections of a listener until ctx ends, and never closes it. Only one goroutine may use it.
type lentListener struct {
	net.Listener
	ctx     context.Context
	pending chan accepted // of a call of Accept that ctx could not interrupt
}

// Accept implements net.Listener.
func (l *lentListener) Accept() (net.Conn, error) {
	if l.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	result := make(chan accepted, 1)
	go func() {
		conn, err := l.Listener.Accept()
		result <- accepted{conn, err}
	}()
	select {
	case a := <-result:
		return a.conn, a.err
	case <-l.ctx.Done():
		l.pending = result
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (*lentListener) Close() error { return nil }

// returnedListener continues a lentListener, beginning with its pending call. Only one goroutine may call Accept.
type returnedListener struct {
	net.Listener
	pending chan accepted
}

// Accept implements net.Listener.
func (l *returnedListener) Accept() (net.Conn, error) {
	if l.pending == nil {
		return l.Listener.Accept()
	}
	a := <-l.pending
	l.pending = nil
	return a.conn, a.err
}
