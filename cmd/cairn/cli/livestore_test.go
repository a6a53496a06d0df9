package cli

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

// liveStore is a real server on free ports.
type liveStore struct {
	*servertest.Server
	dir, admin, endpoint string
	root, anonymous      *client.Client
}

func startLiveStore(t *testing.T, changes ...func(*config.Config)) *liveStore {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen, cfg.Region = t.TempDir(), "127.0.0.1:0", "127.0.0.1:0", config.ConsoleOff, "eu-north-1"
	for _, change := range changes {
		change(&cfg)
	}
	srv := servertest.Start(t, cfg, server.Env{Logger: slog.New(slog.DiscardHandler), SaveAddresses: true})
	s3, admin := srv.WaitForAddrs()
	wait.NoError(t, time.Minute, srv.Ready)
	keys, _, err := cfg.Root()
	testkit.Must(t, err)
	u, send := &url.URL{Scheme: "http", Host: s3.String()}, (&http.Transport{DisableKeepAlives: true}).RoundTrip
	return &liveStore{
		Server: srv, dir: cfg.DataDir, admin: admin.String(), endpoint: u.String(),
		root:      client.New(u, cfg.Region, sigv4.Keys{AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}, send, time.Now),
		anonymous: client.New(u, cfg.Region, sigv4.Keys{}, send, time.Now),
	}
}

func (s *liveStore) keyFlags(t *testing.T) string {
	return " --access-key " + s.root.Keys.AccessKey + " --secret-key-file " + secretFile(t, s.root.Keys.SecretKey)
}

// session runs command lines. It records their connections, and refuses those to the default ports.
type session struct {
	t      *testing.T
	deps   Deps
	dialed sync.Map
}

func newSession(t *testing.T) *session {
	s := &session{t: t}
	s.deps = Deps{Contexts: t.TempDir(), Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		s.dialed.Store(address, true)
		if address == config.Default().Listen || address == config.Default().AdminListen || !isLoopback("//"+address) {
			return nil, syscall.ECONNREFUSED
		}
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}}
	return s
}

// want checks the exit code and a part of the output, and returns the standard output.
func (s *session) want(code int, line, part string) string {
	s.t.Helper()
	s.dialed.Clear()
	got, out, errOut := run(s.t, s.deps, strings.Fields(line)...)
	if got != code || !strings.Contains(out+errOut, part) {
		s.t.Errorf("%s: want exit code %d and %q, got %d:\n%s%s", line, code, part, got, out, errOut)
	}
	return out
}

// wantDialed checks that the last command has connected to no other addresses.
func (s *session) wantDialed(addresses ...string) {
	s.t.Helper()
	for address := range s.dialed.Range {
		if !strings.Contains(strings.Join(addresses, " ")+" ", address.(string)+" ") {
			s.t.Errorf("the command connected to %s, want only %v", address, addresses)
		}
	}
}
