//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

// wantCommand runs a command of a binary on the server, and checks its exit code and a part of its output.
func (p *process) wantCommand(binary func() (string, error), line string, code int, part string) string {
	p.t.Helper()
	bin, err := binary()
	testkit.Must(p.t, err)
	cmd := exec.CommandContext(p.t.Context(), bin, append(strings.Fields(line), "--data-dir", p.data, "--admin", p.admin)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), part) {
		p.t.Fatalf("%s: want exit code %d and %q, got %v: %s", line, code, part, err, out)
	}
	return string(out)
}

func TestUpgradeMixesCommandsAndServersOfEarlierReleases(t *testing.T) {
	t.Parallel()
	sideBySide(t, rollingReleases(), mixCommandsAndServers)
}

func mixCommandsAndServers(t *testing.T, r release) {
	last := r.binary
	for name, c := range map[string]struct{ command, server func() (string, error) }{
		"old command": {last, build}, "old server": {build, last},
	} {
		t.Run(name, func(t *testing.T) {
			p := prepare(t, "--console-listen", "off").runs(c.server)
			p.start()
			for _, line := range []string{
				"health", "status --all", "try", "bucket create photos", "user create ann --bucket photos --read-write", "user list",
				"auth explain --as ann s3:GetObject photos/a", "user disable ann", "keys create", "usage", "inventory photos", "verify",
				"encrypt start photos", "cluster pause", "cluster resume", "protect", "replication status", "alarms list", "export",
				"keys export " + filepath.Join(t.TempDir(), "keys.json"),
			} {
				p.wantCommand(c.command, line, 0, "")
			}
		})
	}
}

func TestUpgradedPrimaryRevokesKeysAtASecondaryOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	sideBySide(t, rollingReleases(), revokeAtAnEarlierSecondary)
}

func revokeAtAnEarlierSecondary(t *testing.T, r release) {
	last := r.binary
	west, east := prepare(t, "--console-listen", "off").runs(last), prepare(t, "--console-listen", "off").runs(last)
	west.start()
	east.start()
	secretFile := func(secret string) string {
		file := filepath.Join(t.TempDir(), "secret")
		testkit.Must(t, os.WriteFile(file, []byte(secret), 0o600))
		return " --secret-key-file " + file
	}
	for from, to := range map[*process]*process{west: east, east: west} {
		from.wantCommand(last, "site add other --no-tls --endpoint "+to.url()+" --access-key "+to.access+secretFile(to.secret), 0, "")
	}
	west.wantCommand(last, "bucket create photos --versioning", 0, "")
	west.wantCommand(last, "replication mirror other --yes", 0, "")
	west.stop(startTimeout)
	west.runs(build).start()

	eastHas := func(key string) bool { return strings.Contains(east.wantCommand(last, "user list", 0, ""), key) }
	for user, key := range map[string]string{"ann": "FIRSTKEY", "bob": "SECONDKEY"} {
		west.wantCommand(build, "user create "+user+" --bucket photos --read-only --access-key "+key+secretFile("secret-of-a-user"), 0, "")
		wait.Until(t, time.Minute, "the key at the secondary", func() bool { return eastHas(key) })
	}
	west.wantCommand(build, "user revoke FIRSTKEY --yes", 0, "have ended")
	if eastHas("FIRSTKEY") {
		t.Error("the secondary has the key, want it deleted when the command returns")
	}
	east.stop(startTimeout)
	west.wantCommand(build, "user revoke SECONDKEY --yes", 1, "may still work at the secondary")
}
