package conns

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestShutdownHangsUpOnNobody sends requests on new connections while a server is shutting down. A connection that was
// opened before the listener closed gets its response.
func TestShutdownHangsUpOnNobody(t *testing.T) {
	tier.CI(t)
	for round := range 20 {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l := Limit(tcp, 1000, "test", slog.New(slog.DiscardHandler))
		srv := &http.Server{ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateActive || state == http.StateIdle {
				l.Busy(c, state == http.StateActive)
			}
		}, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n, err := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n, err)
		})}
		var clients sync.WaitGroup
		opened := make(chan struct{})
		for i := range 30 {
			c, err := net.Dial("tcp", tcp.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			clients.Go(func() {
				defer c.Close()
				<-opened
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				c.SetDeadline(time.Now().Add(10 * time.Second))
				fmt.Fprint(c, "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nab")
				time.Sleep(time.Millisecond)
				fmt.Fprint(c, "cd")
				if b, err := io.ReadAll(c); len(b) == 0 {
					t.Errorf("round %d, client %d: no answer: %v", round, i, err)
				}
			})
		}
		served := make(chan error, 1)
		go func() { served <- srv.Serve(l) }()
		close(opened)
		if err := l.Shutdown(t.Context(), srv.Shutdown); err != nil {
			t.Error(err)
		}
		clients.Wait()
		<-served
	}
}

// TestShutdownIsBounded: a client that has connected and sends nothing has five seconds, unless ctx ends earlier.
func TestShutdownIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := make(script, 1)
		l := Limit(s, 1000, "test", slog.New(slog.DiscardHandler))
		connect(t, s, l, "192.0.2.1")
		for _, c := range []struct{ given, want time.Duration }{{time.Second, time.Second}, {time.Minute, 4 * time.Second}, {time.Minute, 0}} {
			ctx, cancel := context.WithTimeout(t.Context(), c.given)
			begun := time.Now()
			err := l.Shutdown(ctx, func(ctx context.Context) error { return ctx.Err() })
			if took := time.Since(begun); took < c.want || took > c.want+20*time.Millisecond || (err == nil) != (c.given > c.want) {
				t.Errorf("given %v it ended after %v with %v, want %v", c.given, took, err, c.want)
			}
			cancel()
		}
	})
}

// deaf is a listener with deadlines from which nothing accepts connections.
type deaf struct{ script }

func (deaf) SetDeadline(time.Time) error { return nil }

// TestShutdownAfterAFailure checks that Shutdown returns even if the server of the listener has already ended.
func TestShutdownAfterAFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := Limit(deaf{make(script, 1)}, 1000, "test", slog.New(slog.DiscardHandler))
		begun := time.Now()
		if err := l.Shutdown(t.Context(), func(context.Context) error { return nil }); err != nil || time.Since(begun) > time.Second {
			t.Errorf("ended after %v with %v", time.Since(begun), err)
		}
	})
}
