package cli

import (
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

func TestBlockedPlanDoesNotAdviseStartingTheRemoval(t *testing.T) {
	tier.CI(t)
	store, s := startLiveStore(t), newSession(t)
	out := s.want(ExitOK, "drive retire "+store.dir+"/zone-a/drive-1 --plan -d "+store.dir, "BLOCKED BY")
	if strings.Contains(out, "without --plan") {
		t.Errorf("want no advice to start the removal of the only drive, got:\n%s", out)
	}
}
