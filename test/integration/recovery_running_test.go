//go:build integration

package integration

import (
	"slices"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestRecoverWhileItRuns removes two of three drives from a running single-node store. The store then has no majority
// of its metadata and reports that, and 'cairn recover' continues with the remaining copy.
func TestRecoverWhileItRuns(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	s := newFew(t, 3)
	s.tune = func(t *core.Tuning) {
		t.Controller.Tick, t.Controller.HangAfter = 100*time.Millisecond, 2*time.Second
	}
	s.mustOpen()
	t.Cleanup(func() { s.close() })
	s.waitHealthy(3)
	s.put("before", 900)
	for _, lost := range [][]string{nil, {"/data/zone-a/drive-1"}} {
		if plan, err := s.Recovery.Plan(t.Context(), ""); err != nil || len(plan.Groups) > 0 {
			t.Fatalf("a healthy store: %+v, %v", plan, err)
		}
		if _, err := s.Recovery.Recover(t.Context(), "", lost); err != nil {
			t.Fatal(err)
		}
	}
	s.lose(2)
	s.lose(3)
	gone := []string{driveDir(2), driveDir(3)}
	wait.Until(s.T, time.Minute, "the plan names both drives", func() bool {
		plan, err := s.Recovery.Plan(t.Context(), "")
		return err == nil && len(plan.Groups) == 2 && slices.Equal(plan.Lost, gone)
	})
	if _, err := s.Recovery.Recover(t.Context(), "", gone[:1]); err == nil {
		t.Error("a drive was not named as lost, and the recovery began")
	}
	for range 2 { // the second time changes nothing
		if _, err := s.Recovery.Recover(t.Context(), "", gone); err != nil {
			t.Fatal(err)
		}
	}
	s.wantAll()
	s.put("after", 900)
	s.close()
	for _, dir := range gone {
		if err := vfsx.MakeDir(s.fs, dir); err != nil {
			t.Fatal(err)
		}
	}
	s.mustOpen()
	s.wantAll()
	s.waitHealthy(3)
}

// TestRecoverWithoutAStore runs 'cairn recover' where there is nothing to recover: it returns an error that says so.
func TestRecoverWithoutAStore(t *testing.T) {
	tier.Integration(t)
	cfg := config.Default()
	cfg.DataDir = "/empty"
	if _, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: memfs.New()}, "", nil, true); err == nil {
		t.Error("there was something to recover")
	}
}
