//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// 0.4.0 is the last release that cannot record a recovery.
func TestRecoveryDuringAnUpgradeStopsLostNodesOfAnOldRelease(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	c := startNodesOf(t, release{commit: releasedFourth}.binary, 3, 2)
	gone := c.doomed()
	var lost, left []*process
	var names []string
	for i, p := range c.all {
		if slices.Contains(gone, i) {
			p.kill()
			lost, names = append(lost, p), append(names, c.names[i])
		} else {
			left = append(left, p)
		}
	}
	upgrade := func(some []*process) {
		for _, p := range some {
			p.kill()
			p.runs(build).launch()
		}
	}
	awaitRecover := func(want string) {
		wait.NoError(t, clusterMax, func() error {
			if _, out, why := left[1].cairn("recover", "--yes", "--lost", strings.Join(names, ",")); !strings.Contains(out+why, want) {
				return fmt.Errorf("recover says %q, want %q", out+why, want)
			}
			return nil
		})
	}
	upgrade(left[1:])
	awaitRecover("runs an earlier release")
	upgrade(left[:1])
	awaitRecover("done: ")
	left[0].waitReady(clusterMax)
	put(t, left[0].client(), c.bucket, "after", []byte("text"))

	stopAll(t, left)
	startAll(lost) // they are the former majority
	startAll(left)
	wait.Until(t, clusterMax, "the lost nodes stop serving", func() bool {
		status, _ := lost[0].sendAdmin(http.MethodGet, "/health/ready")
		return status != http.StatusOK
	})
	upgrade(lost)
	lost[0].waitReady(clusterMax)
	wantObject(t, lost[0].client(), c.bucket, "after", []byte("text"))
}
