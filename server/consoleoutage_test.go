package server_test

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/server"
	"cairn/server/config"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestRootSeesTheStatusInTheConsoleWhenTheOnlyDriveIsDead(t *testing.T) {
	tier.Integration(t)
	cfg, fs := config.Default(), memfs.New()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.Reserve = "/data", "127.0.0.1:0", "127.0.0.1:0", 1
	cfg.RootAccessKey, cfg.RootSecretKey, cfg.ConsoleListen = "ROOTKEY", "root-secret-key", ports.Reserve(t)
	cfg.Drives = []config.DriveSpec{{Path: "/mnt/disk1"}}
	if err := fs.MkdirAll("/mnt/disk1", 0o755); err != nil {
		t.Fatal(err)
	}
	servertest.Start(t, cfg, server.Env{FS: fs, Logger: slog.New(slog.DiscardHandler)}).WaitForAddrs()
	l := &lab{running: &running{T: t}, console: "http://" + cfg.ConsoleListen}
	before, _ := l.signIn("ROOTKEY", "root-secret-key")
	defer fs.Inject(memfs.Fault{Path: "/mnt/disk1/", Err: syscall.EIO})()
	showsFault := func(b *browser) bool {
		return strings.Contains(b.expects(200, "GET", "/api/admin/v1/status", ""), "The store cannot serve requests")
	}
	wait.Until(t, time.Minute, "the fault in the earlier session", func() bool { return showsFault(before) })
	after, _ := l.signIn("ROOTKEY", "root-secret-key")
	if !showsFault(after) {
		t.Error("the status of a new session does not show the fault")
	}
	after.expects(503, "GET", "/api/admin/v1/workers", "")
}
