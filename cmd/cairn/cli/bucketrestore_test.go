package cli

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
)

// restoreBackend is a server whose latest restore is job.
type restoreBackend struct {
	backend
	job status.RestoreJob
}

func (b *restoreBackend) handlers() []admin.Handler {
	return append(b.backend.handlers(), admin.GetRestore.Handle(func(context.Context, string) (*status.RestoreJob, error) { return &b.job, nil }))
}

func TestRestoreResultHasItsExitCodeAndUndo(t *testing.T) {
	for _, c := range []struct {
		counts status.RestoreCounts
		note   string
		code   int
		want   string
	}{
		{status.RestoreCounts{Reverted: 2}, "archived", ExitOK, "To undo this restore:"},
		{status.RestoreCounts{Reverted: 1, Skipped: 1}, "skipped", ExitProblems, "incomplete"},
		{status.RestoreCounts{Reverted: 2}, "older-versions", ExitProblems, "incomplete"},
		{status.RestoreCounts{Failed: 1, Skipped: 1}, "lost", ExitFailed, "incomplete"},
		{status.RestoreCounts{Recreated: 1, Unchanged: 1}, "undo-impossible", ExitOK, "cannot be undone"},
		{status.RestoreCounts{Recreated: 1, Reverted: 1}, "undo-impossible", ExitOK, "as far as the notes above allow"},
		{status.RestoreCounts{Reverted: 2}, "undo-suspended", ExitOK, "as far as the notes above allow"},
	} {
		c.counts.Examined = 2
		dir, addr := runningAs(t, &restoreBackend{job: status.RestoreJob{
			State: status.RestoreDone, RestoreCounts: c.counts, Notes: []status.RestoreNote{{Kind: c.note, Keys: 1}},
		}})
		args := []string{"bucket", "restore", "photos", "--status", "-d", dir, "--admin", addr}
		code, out, errOut := run(t, Deps{}, args...)
		if code != c.code || !strings.Contains(out, c.want) || strings.Contains(out, "--at") == (c.want == "cannot be undone") {
			t.Errorf("%s: want exit code %d and %q, got %d:\n%s%s", c.note, c.code, c.want, code, out, errOut)
		}
		if code, _, _ := run(t, Deps{}, append(args, "--json")...); code != c.code {
			t.Errorf("%s with --json: want exit code %d, got %d", c.note, c.code, code)
		}
	}
}

func TestPrintedCommandsSelectTheSameStore(t *testing.T) {
	store, s := startLiveStore(t, func(c *config.Config) { c.DataDir += "/a$1" }), newSession(t)
	local := " --data-dir='" + store.dir + "' --admin-listen=http://" + store.admin
	s.want(ExitOK, "context add prod --admin "+store.admin+store.keyFlags(t), "")
	s.want(ExitOK, "bucket create photos --context prod", "")
	s.want(ExitUsage, "bucket restore photos --context prod", "'cairn bucket changes photos --context=prod'")
	s.want(ExitOK, "bucket history photos --days 2 --context prod", "")
	s.want(ExitOK, "bucket history photos --days 1 -d "+store.dir+" --admin "+store.admin, "--days 2"+local+"'")
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(file, []byte("data-dir: "+store.dir), 0o600); err != nil {
		t.Fatal(err)
	}
	s.want(ExitOK, "bucket history photos -c "+file+" --admin "+store.admin, "--days 2 --config="+file+" --admin-listen=")
	t.Setenv(contextVariable, "prod")
	s.want(ExitOK, "bucket history photos", "--days 2 --context=prod'")

	dir, addr := runningAs(t, &restoreBackend{job: status.RestoreJob{
		State: status.RestoreCanceled, RestoreRequest: status.RestoreRequest{Key: "see 'cairn status'"},
		Notes: []status.RestoreNote{{Text: "Check 'cairn keys list'.", Keys: 1}},
	}})
	local = " --data-dir=" + dir + " --admin-listen=http://" + addr
	s.want(ExitFailed, "bucket restore photos --status"+local, ` --key='see '\''cairn status'\'''`+local+" --keep-public\n")
	s.want(ExitFailed, "bucket restore photos --status"+local, "list"+local+"'")
	s.want(ExitFailed, "bucket restore photos --status --json"+local, "'cairn keys list'")
}
