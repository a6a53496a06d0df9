//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// awaitRecovery repeats 'cairn recover' until the node has noticed that the others are lost.
func (p *process) awaitRecovery(lost []string) {
	p.t.Helper()
	wait.NoError(p.t, clusterMax, func() error {
		if _, out, why := p.cairn("recover", "--yes", "--lost", strings.Join(lost, ",")); !strings.Contains(out, "done: ") {
			return fmt.Errorf("recover says %q, want it to succeed", out+why)
		}
		return nil
	})
}

// rejoinAll runs 'cairn rejoin' for the nodes that wait for it, until all are ready.
func rejoinAll(t *testing.T, at *process, all []*process) {
	t.Helper()
	wait.NoError(t, clusterMax, func() error {
		_, plan, _ := at.cairn("recover")
		for _, m := range regexp.MustCompile(`cairn rejoin ([^\s']+)`).FindAllStringSubmatch(plan, -1) {
			if code, _, why := at.cairn("rejoin", "--yes", m[1]); code != 0 {
				return fmt.Errorf("want %s to rejoin, got %s", m[1], why)
			}
		}
		for _, p := range all {
			if !p.isReady() {
				return fmt.Errorf("a node is not ready, and the plan is:\n%s", plan)
			}
		}
		return nil
	})
}

// The lost nodes are upgraded before they hear of the recovery.
func TestClusterThatAnEarlierReleaseHasRecoveredKeepsItsObjects(t *testing.T) {
	tier.Release(t)
	for _, version := range []string{"0.4.0", "0.5.0"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			c := startNodesOf(t, releaseOf(t, version).binary, 3, 1)
			lost, survivor := c.all[:2], c.all[2]
			put(t, survivor.client(), c.bucket, "before", []byte("text"))
			time.Sleep(2 * time.Second) // the survivor may be the voter that a commit does not wait for
			for _, p := range lost {
				p.kill()
			}
			survivor.awaitRecovery(c.names[:2])
			survivor.waitReady(clusterMax)
			put(t, survivor.client(), c.bucket, "after", []byte("text"))
			survivor.kill()
			for _, p := range slices.Backward(c.all) {
				p.runs(build).launch()
			}
			survivor.waitReady(clusterMax)
			rejoinAll(t, survivor, lost)
			for _, key := range []string{"before", "after"} {
				wantObject(t, lost[0].client(), c.bucket, key, []byte("text"))
			}
		})
	}
}
