//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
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

func TestUpgradeKeepsOlderCommandsWorkingUntilTheyAreTurnedOff(t *testing.T) {
	old := release{commit: releasedFourth}.binary
	p := start(t, "--console-listen", "off")
	for _, line := range []string{
		"health", "status --all", "try", "bucket create photos", "user create ann --bucket photos --read-write", "user list", "user disable ann",
		"keys create", "usage", "inventory photos", "verify", "alarms list", "export", "backup metadata --to " + filepath.Join(t.TempDir(), "backup"),
	} {
		p.wantCommand(old, line, 0, "")
	}
	p.stop(startTimeout)
	p.args = append(p.args, "--legacy-auth", "off")
	p.start()
	p.wantCommand(old, "health", 0, "")
	p.wantCommand(old, "user list", 1, "rejected")
	p.wantCommand(build, "user list", 0, "ann")
}

func TestUpgradedCommandsSendTheSecretOnlyToTheirOwnOlderServer(t *testing.T) {
	p := prepare(t, "--console-listen", "off").runs(release{commit: releasedFourth}.binary)
	p.start()
	p.wantCommand(build, "status", 0, "")
	p.wantCommand(build, "status --legacy-auth=off", 1, "--legacy-auth=send")
	testkit.Must(t, os.Remove(filepath.Join(p.data, config.AddressesFile)))
	p.wantCommand(build, "health", 0, "")
	p.wantCommand(build, "status", 1, "--legacy-auth=send")
	p.wantCommand(build, "status --legacy-auth=send", 0, "")
	p.wantCommand(build, "cluster check-scale cairn 1 --if-reachable", 0, "not checked") // the chart's hook before an upgrade
}

func TestUpgradeOfOneSiteRevealsSecretsOnlyWithPermission(t *testing.T) {
	old := release{commit: releasedFourth}.binary
	west, east := prepare(t, "--console-listen", "off").runs(old), prepare(t, "--console-listen", "off").runs(old)
	west.start()
	east.start()
	for from, to := range map[*process]*process{west: east, east: west} {
		file := filepath.Join(t.TempDir(), "secret")
		testkit.Must(t, os.WriteFile(file, []byte(to.secret), 0o600))
		from.wantCommand(old, "site add other --no-tls --endpoint "+to.url()+" --access-key "+to.access+" --secret-key-file "+file, 0, "")
	}
	west.wantCommand(old, "bucket create photos --versioning", 0, "")
	west.wantCommand(old, "replication mirror other --yes", 0, "")
	restart := func(p *process, binary func() (string, error), args ...string) {
		p.stop(startTimeout)
		p.args = append([]string{"--console-listen", "off"}, args...)
		p.runs(binary).start()
	}
	prints := func(p *process, command, text string) func() bool {
		return func() bool {
			_, out, _ := p.admins(strings.Fields(command)...)
			return strings.Contains(out, text)
		}
	}
	createKey := func(key string) {
		file := filepath.Join(t.TempDir(), "secret")
		testkit.Must(t, os.WriteFile(file, []byte("secret-of-a-user"), 0o600))
		west.wantCommand(old, "user create user-"+strings.ToLower(key)+" --bucket photos --read-only --access-key "+key+" --secret-key-file "+file, 0, "")
	}

	restart(west, build)
	createKey("FIRSTKEY")
	wait.Until(t, time.Minute, "advice in the status", prints(west, "replication status", "--legacy-auth=send"))
	if prints(east, "user list", "FIRSTKEY")() {
		t.Error("the older site has the key, want it to stay at the primary")
	}
	west.wantCommand(build, "replication status --wait", 1, "has rejected changes of users")
	restart(west, build, "--legacy-auth=send")
	wait.Until(t, time.Minute, "the key at the older site", prints(east, "user list", "FIRSTKEY"))

	// The order of the manual needs no setting.
	restart(west, old)
	restart(east, build)
	createKey("SECONDKEY")
	wait.Until(t, time.Minute, "the key at the newer site", prints(east, "user list", "SECONDKEY"))

	// A secondary gets no key whose sessions it cannot trace, and a revocation is complete only when it has arrived.
	restart(west, build)
	west.wantCommand(build, "cluster finalize --yes", 0, "")
	createKey("THIRDKEY")
	west.wantCommand(build, "replication status --wait --timeout 30s", 1, "'cairn cluster finalize' there")
	if out := east.wantCommand(build, "user list", 0, "SECONDKEY"); strings.Contains(out, "THIRDKEY") {
		t.Error("the secondary has the key before format 5, want it to stay at the primary")
	}
	east.wantCommand(build, "cluster finalize --yes", 0, "")
	wait.Until(t, time.Minute, "the key at the finalized site", prints(east, "user list", "THIRDKEY"))
	west.wantCommand(build, "user revoke THIRDKEY --yes", 0, "have ended")
	if prints(east, "user list", "THIRDKEY")() {
		t.Error("the secondary has the key, want it deleted when the command returns")
	}
	east.stop(startTimeout)
	west.wantCommand(build, "user revoke SECONDKEY --yes", 1, "may still work at the secondary")
}
