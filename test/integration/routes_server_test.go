//go:build integration

package integration

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api/wire/routing"
	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/routes"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

// routeServer is a prepared server with simulated time, disks and network.
type routeServer struct {
	*routes.Target
	host      *memnet.Host
	encrypted struct{ KeyID, CiphertextBlob string } // with a key of root, see attemptKMS
}

func withRouteServer(t *testing.T, test func(*routeServer), change ...func(*config.Config)) {
	bubble.Test(t, func(t *testing.T) {
		sim := netsim.New(1)
		defer sim.Close()
		host := memnet.New(sim).Host(netsim.Place{})
		transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }}
		s := &routeServer{Target: &routes.Target{T: t, Client: &http.Client{Transport: transport}, S3: "127.0.0.1:1", Admin: "127.0.0.1:2",
			Console: "127.0.0.1:3", Website: "127.0.0.1:4"}, host: host}
		cfg := config.Default()
		cfg.Listen, cfg.AdminListen, cfg.ConsoleListen, cfg.WebsiteListen = s.S3, s.Admin, s.Console, s.Website
		cfg.DataDir, cfg.Reserve, cfg.Compat, cfg.RootAccessKey, cfg.RootSecretKey = "/data", 1, config.CompatMinIO, "ROOTKEY", "root-secret-key"
		cfg.Accounts = []config.Account{{Name: "other", ID: config.AccountID("other"), AccessKey: "OTHERKEY", SecretKey: "other-secret-key"}}
		for _, f := range change {
			f(&cfg)
		}
		listen := func(_ context.Context, addr string) (net.Listener, error) { return host.Listen(addr) }
		srv := servertest.Start(t, cfg, server.Env{FS: memfs.New(), Logger: slog.New(slog.DiscardHandler), ListenClients: listen})
		defer func() {
			transport.CloseIdleConnections()
			srv.Stop()
			time.Sleep(time.Minute) // net/http lingers on connections that it has closed
		}()
		wait.Until(t, time.Minute, "a server that listens", func() bool { at, _ := srv.Addrs(); return at != nil })
		s.Prepare(cfg.RootAccessKey, cfg.RootSecretKey)
		test(s)
	})
}

// unchanged returns a function that checks that the objects and users are still as they are now.
func (s *routeServer) unchanged() func() {
	state := func() string {
		return s.Must(routing.Route{Pattern: "GET /{bucket}?versions"}, s.Root, "") +
			s.Must(routing.Route{Pattern: "GET /{bucket}?uploads"}, s.Root, "") + routes.Element(s.IAM("GetUser", "UserName=boss"), "UserId")
	}
	before := state()
	return func() {
		if after := state(); after != before {
			s.Errorf("rejected requests changed the store: got %s, want %s", after, before)
		}
	}
}
