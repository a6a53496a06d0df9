package cli

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestInterruptedVerifyDoesNotBlameTheServer(t *testing.T) {
	dir, addr := running(t, &backend{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out strings.Builder
	code := Run(ctx, []string{"verify", "--data-dir", dir, "--admin-listen", addr}, Deps{Stdout: &out, Stderr: &out, Now: time.Now})
	if code != ExitFailed || !strings.Contains(out.String(), "was interrupted") {
		t.Errorf("got exit %d and %q, want a failure that names the interruption", code, out.String())
	}
}
