package cli

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/ports"
)

// TestHealthOfAnEndedServer: who waits for a server does not wait for one that has ended.
func TestHealthOfAnEndedServer(t *testing.T) {
	cmd := exec.Command("true")
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	code, _, errOut := run(t, Deps{}, "health", "--admin", ports.Reserve(t), "--timeout", "10m", "--pid", strconv.Itoa(cmd.Process.Pid))
	if code != ExitFailed || !strings.Contains(errOut, "has ended") || time.Since(begin) > time.Minute {
		t.Errorf("exit %d after %s: %s", code, time.Since(begin), errOut)
	}
}
