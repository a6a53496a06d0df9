package server

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"cairn/server/config"
	"cairn/storage/vfsx"
)

// lines is a log that calls then when a line contains until.
type lines struct {
	mu    sync.Mutex
	all   []string
	until string
	then  func()
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, string(p))
	if strings.Contains(string(p), l.until) {
		l.then()
	}
	return len(p), nil
}

// TestOneWarning: if one drive cannot meet the targets of storage classes, the log has a single line about this that
// refers to further information.
func TestOneWarning(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen = "/data", "127.0.0.1:0", "127.0.0.1:0"
	cfg.RootAccessKey, cfg.RootSecretKey = "KEY", "a-long-secret"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := &lines{until: "miss their fault tolerance targets", then: cancel}
	s, err := New(cfg, Env{FS: vfsx.NewMem(), Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if len(log.all) != 1 || !strings.Contains(log.all[0], `classes="STANDARD STANDARD_IA ONEZONE_IA`) || !strings.Contains(log.all[0], "docs/drives.md") {
		t.Errorf("%q", log.all)
	}
}
