package server

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// pipeListener is a listener whose backlog never fills.
type pipeListener struct {
	conns    chan net.Conn
	closed   context.Context
	close    func()
	deadline *time.Timer
	limited  atomic.Bool // a deadline was set last
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9000} }
func (l *pipeListener) Close() error   { l.close(); return nil }

func (l *pipeListener) SetDeadline(at time.Time) error {
	l.deadline.Stop()
	l.limited.Store(!at.IsZero())
	if !at.IsZero() {
		l.deadline.Reset(time.Until(at))
	}
	return nil
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.deadline.C:
		return nil, os.ErrDeadlineExceeded
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func TestClientsGet503WhileTheStartWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cfg := config.Default()
		cfg.DataDir, cfg.RootAccessKey, cfg.RootSecretKey = "/data", "KEY", "a-long-secret"
		cfg.Listen, cfg.ConsoleListen, cfg.WebsiteListen = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"
		backlogs := map[string]chan net.Conn{}
		for _, addr := range []string{cfg.Listen, cfg.ConsoleListen, cfg.WebsiteListen} {
			backlogs[addr] = make(chan net.Conn, 10)
		}
		fs, hangs := memfs.New(), make(chan struct{})
		var s3 *pipeListener
		listen := func(ctx context.Context, addr string) (net.Listener, error) {
			closed, closeIt := context.WithCancel(ctx)
			l := &pipeListener{conns: backlogs[addr], closed: closed, close: closeIt, deadline: time.NewTimer(time.Hour)}
			s3 = cmp.Or(s3, l)
			return l, nil
		}
		s, err := New(cfg, Env{FS: fs, Logger: slog.New(slog.DiscardHandler), ListenClients: listen})
		testkit.Must(t, err)
		fs.SetHook(func(_ memfs.Op, path string) error {
			if strings.Contains(path, "drive-1") {
				<-hangs
			}
			return nil
		})
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- s.Run(ctx) }()
		client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(_ context.Context, _, addr string) (net.Conn, error) {
				near, far := net.Pipe()
				backlogs[addr] <- far
				return near, nil
			},
		}}
		wantStarting := func(want bool) {
			for addr := range backlogs {
				resp, err := client.Get("http://" + addr + "/bucket/key")
				if err != nil {
					t.Errorf("%s: got %v, want a response", addr, err)
					continue
				}
				body, _ := io.ReadAll(resp.Body)
				if resp.Body.Close(); (resp.StatusCode == http.StatusServiceUnavailable && string(body) == startingResponse) != want {
					t.Errorf("%s: got %s and %q, want the 503 of a start: %t", addr, resp.Status, body, want)
				}
			}
		}
		wantStarting(true)
		close(hangs)
		time.Sleep(10 * time.Second)
		wantStarting(false)
		stop()
		testkit.Must(t, <-ended)
		if !s3.limited.Load() {
			t.Error("the stop after a slow start has closed the listener without accepting its backlog")
		}
	})
}
