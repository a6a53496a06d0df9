package server

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

func TestOnlyTheFirstStartLogsWhatZonesCost(t *testing.T) {
	tier.Integration(t)
	cfg, fs := config.Default(), memfs.New()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen = "/data", "127.0.0.1:0", "127.0.0.1:0", config.ConsoleOff
	cfg.RootAccessKey, cfg.RootSecretKey = "KEY", "a-long-secret"
	for _, zone := range []string{"a", "b", "c"} {
		cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: "/mnt/" + zone, Zone: zone})
		testkit.Must(t, fs.MkdirAll("/mnt/"+zone, 0o700))
	}
	runUntil := func(text string) (*Server, []string) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		log := &lines{until: text, then: cancel}
		s, err := New(cfg, Env{FS: fs, Logger: slog.New(slog.NewTextHandler(log, nil))})
		testkit.Must(t, err)
		testkit.Must(t, s.Run(ctx))
		return s, log.all
	}
	const advice = "cairn protect zone --plan"
	if _, log := runUntil(advice); !slices.ContainsFunc(log, func(line string) bool { return strings.Contains(line, advice) }) {
		t.Errorf("want %q in the log, got %q", advice, log)
	}
	if s, _ := runUntil("msg=serving"); s.firstStart {
		t.Error("the second start counts as a first one")
	}
}
