package server

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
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

func TestStoreWithOneDriveHasNoWarning(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen = "/data", "127.0.0.1:0", "127.0.0.1:0"
	cfg.RootAccessKey, cfg.RootSecretKey = "KEY", "a-long-secret"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var s *Server
	log := &lines{until: "msg=serving", then: func() {
		go func() {
			defer cancel()
			var st status.Status
			var err error
			wait.Met(10*time.Second, func() bool { // the drive gets its copy of the keys in the background
				st, err = s.Status(ctx)
				return len(st.Warnings) == 0
			})
			if err != nil || len(st.Warnings) > 0 || !strings.HasPrefix(st.Protection.Text, "There is one copy") {
				t.Errorf("want no warning and one copy, got %q, %+v and %v", st.Warnings, st.Protection, err)
			}
		}()
	}}
	s, err := New(cfg, Env{FS: memfs.New(), Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Run(ctx); err != nil {
		t.Fatal(err)
	}
	for _, line := range log.all {
		if !strings.Contains(line, "level=INFO") {
			t.Errorf("want no warning in the log, got %s", line)
		}
	}
}
