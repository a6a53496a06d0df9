package cli

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
)

type coreRows struct{ *core.Core }

func (c coreRows) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	return c.BackupRows(ctx, from, w, func() {})
}

// TestRestoreNamesLevels: the levels of a backup may be lower than those that the operator chose last.
func TestRestoreNamesLevels(t *testing.T) {
	c, err := harness.Open(t.Context(), harness.Options{FS: memfs.New(), Dir: "/data", Zones: 1, DrivesPerZone: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, req := range []status.ProtectRequest{{Level: "drives=1", Class: "STANDARD_IA", Lower: true}, {Level: "none", Lower: true}} {
		wait.NoError(t, time.Minute, func() error {
			_, err := c.Protect(t.Context(), req)
			return err
		})
	}
	dir := filepath.Join(t.TempDir(), "backup")
	to, err := new(elsewhereFlags).place(dir, time.Now)
	if err == nil {
		_, err = backup.Write(t.Context(), coreRows{c}, to, backup.Options{Now: time.Now})
	}
	if err != nil {
		t.Fatal(err)
	}
	d := Deps{Ask: strings.NewReader("y\n"), RestoreMetadata: func(context.Context, config.Config, *backup.Backup, backup.RestoreOptions, func(backup.Progress)) (backup.Restored, error) {
		return backup.Restored{}, nil
	}}
	args := []string{"restore", "metadata", "--from", dir, "--data-dir", t.TempDir()}
	_, result, question := run(t, d, append(args, "--replace")...)
	plan, _, _ := strings.Cut(question, "[y/N]")
	for _, text := range []string{plan, result} {
		for _, want := range []string{"backup: none; drives=1 for STANDARD_IA", "levels and zones of the backup", "cairn protect", "set-zone"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing in:\n%s", want, text)
			}
		}
	}
	if _, out, _ := run(t, d, append(args, "--json")...); !strings.Contains(out, `"level":"none","class_levels":{"STANDARD_IA":"drives=1"}`) {
		t.Errorf("JSON: %s", out)
	}
}
