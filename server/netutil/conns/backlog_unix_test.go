//go:build unix

package conns

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// descheduled is a listener on a busy machine: its goroutine does not run until the time for the last connections is
// over.
type descheduled struct {
	*net.TCPListener
	ending chan struct{} // closed when Shutdown has begun
	calls  atomic.Int32
}

func (l *descheduled) Accept() (net.Conn, error) {
	<-l.ending
	return l.TCPListener.Accept()
}

func (l *descheduled) SetDeadline(t time.Time) error {
	err := l.TCPListener.SetDeadline(t)
	switch l.calls.Add(1) {
	case 1:
		close(l.ending)
	case 2:
		time.Sleep(3 * drainMax)
	}
	return err
}

func TestShutdownOnABusyMachineServesWaitingConnections(t *testing.T) {
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	l := Limit(&descheduled{TCPListener: tcp, ending: make(chan struct{})}, 1000, "test", slog.New(slog.DiscardHandler))
	srv := &http.Server{Handler: http.NotFoundHandler(), ConnState: func(c net.Conn, state http.ConnState) {
		if state == http.StateActive || state == http.StateIdle {
			l.Busy(c, state == http.StateActive)
		}
	}}
	c, err := net.Dial("tcp", tcp.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	served := make(chan error, 1)
	go func() { served <- srv.Serve(l) }()
	if err := l.Shutdown(t.Context(), srv.Shutdown); err != nil {
		t.Error(err)
	}
	if b, err := io.ReadAll(c); len(b) == 0 {
		t.Errorf("no response: %v", err)
	}
	<-served
}
