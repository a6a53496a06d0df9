package cli

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/servertest"
)

func TestClusterInitFoundsOneCluster(t *testing.T) {
	s, dir := newSession(t), filepath.Join(t.TempDir(), "data")
	s.deps.Serve = func(ctx context.Context, cfg config.Config, _ *slog.Logger) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		return servertest.Serve(config.OnListening(ctx, func(config.Listening) { stop() }), cfg, server.Env{Logger: slog.New(slog.DiscardHandler)})
	}
	serve := "server --node a1 --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --console-listen off --cluster-listen " + ports.Reserve(t) + " --data-dir " + dir
	s.want(ExitOK, "cluster init --data-dir "+dir, "creates a cluster")
	s.want(ExitOK, serve, "")
	if _, err := os.Stat(filepath.Join(dir, config.FoundingFile)); err == nil {
		t.Error("the permission remains, want the first start to end it")
	}
	s.want(ExitFailed, "cluster init --data-dir "+dir, "already belongs to a cluster")
	testkit.Must(t, os.RemoveAll(dir))
	s.want(ExitFailed, serve, "belongs to no cluster yet")
}
