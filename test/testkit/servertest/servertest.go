// Package servertest runs a whole server with its listeners in the test's process, in real or in simulated time.
package servertest

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit"
)

// Server is a server that runs in the background.
type Server struct {
	*server.Server
	// Stop shuts the server down, and fails the test if it has ended with an error. Further calls do nothing.
	Stop func()

	t     testing.TB
	ended chan struct{}
}

// Start starts a server without waiting for it. It stops with the test at the latest.
func Start(t testing.TB, cfg config.Config, env server.Env) *Server {
	t.Helper()
	srv, err := server.New(cfg, env)
	testkit.Must(t, err)
	// The test's context ends before its cleanups, which may still send requests.
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = srv.Run(ctx)
	}()
	stop := sync.OnceFunc(func() {
		cancel()
		<-ended
		if err != nil {
			t.Errorf("the server ended with %v, want a clean shutdown", err)
		}
	})
	t.Cleanup(stop)
	return &Server{Server: srv, Stop: stop, t: t, ended: ended}
}

// WaitForAddrs waits until the server listens, and returns its addresses.
func (s *Server) WaitForAddrs() (s3, admin net.Addr) {
	s.t.Helper()
	for s3 == nil {
		select {
		case <-s.ended:
			s.t.Fatal("the server has ended, want it to listen")
		case <-time.After(5 * time.Millisecond):
			s3, admin = s.Addrs()
		}
	}
	return s3, admin
}

// Serve runs a server until ctx ends, as the command "cairn server" does.
func Serve(ctx context.Context, cfg config.Config, env server.Env) error {
	srv, err := server.New(cfg, env)
	if err != nil {
		return err
	}
	return srv.Run(ctx)
}
