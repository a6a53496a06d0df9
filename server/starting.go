package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"cairn/server/netutil/conns"
	"cairn/storage/base/retry"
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
// without a limit, and clients would hang in the backlog of the listeners. stop waits for no client.
func (s *Server) rejectWhileStarting(ctx context.Context, at listeners) (stop func()) {
	all := []net.Listener{at.s3, at.console}
	if at.websites != nil {
		all = append(all, at.websites.listener)
	}
	starting, opened := context.WithCancel(ctx)
	var loans sync.WaitGroup
	for _, l := range all {
		if l, ok := l.(interruptibleListener); ok {
			loans.Go(func() { s.rejectClients(starting, l) })
		}
	}
	return func() {
		opened()
		loans.Wait()
	}
}

// rejectClients responds with 503 from the end of startGrace until ctx ends, and leaves l as it has found it.
func (s *Server) rejectClients(ctx context.Context, l interruptibleListener) {
	if !retry.Sleep(ctx, startGrace) {
		return
	}
	limited := conns.Limit(lentListener{l, ctx}, s.files.Admin, "starting", s.env.Logger)
	srv := s.clientServer(http.HandlerFunc(respondStarting), limited)
	srv.SetKeepAlivesEnabled(false) // the next request may find the store open

	// The open server meets a lasting error of the listener again, and reports it.
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.serveClients(srv, limited, "http/1.1") })
	<-ctx.Done()
	_ = l.SetDeadline(time.Now())
	serving.Wait()
	_ = l.SetDeadline(time.Time{})
	time.AfterFunc(startDrain, func() { srv.Close() })
}

func respondStarting(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set("Retry-After", "5")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, startingResponse) // the client has left
}

// interruptibleListener is a listener whose Accept can be ended without closing it, like that of TCP.
type interruptibleListener interface {
	net.Listener
	SetDeadline(t time.Time) error
}

// lentListener accepts the connections of a listener until ctx ends, and never closes it.
type lentListener struct {
	net.Listener
	ctx context.Context
}

// Accept implements net.Listener.
func (l lentListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil && l.ctx.Err() != nil {
		return nil, net.ErrClosed // net/http would try again after a timeout
	}
	return conn, err
}

// Close implements net.Listener.
func (lentListener) Close() error { return nil }
