//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// 0.5.0 is the last release without generations.
func TestRecoveryDuringAnUpgradeStopsLostNodesOfAnOldRelease(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	c := startNodesOf(t, release{commit: releasedFifth}.binary, 3, 2)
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
	rejoinAll(t, left[0], lost)
	lost[0].waitReady(clusterMax)
	wantObject(t, lost[0].client(), c.bucket, "after", []byte("text"))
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
			if status, _ := p.sendAdmin(http.MethodGet, "/health/ready"); status != http.StatusOK {
				return fmt.Errorf("a node is not ready, and the plan is:\n%s", plan)
			}
		}
		return nil
	})
}

// The lost nodes are upgraded before they hear of the recovery.
func TestClusterThatAnEarlierReleaseHasRecoveredKeepsItsObjects(t *testing.T) {
	tier.Release(t)
	for _, commit := range []string{releasedFourth, releasedFifth} {
		t.Run(commit[:8], func(t *testing.T) {
			t.Parallel()
			c := startNodesOf(t, release{commit: commit}.binary, 3, 1)
			lost, survivor := c.all[:2], c.all[2]
			put(t, survivor.client(), c.bucket, "before", []byte("text"))
			time.Sleep(2 * time.Second) // the survivor may be the voter that a commit does not wait for
			for _, p := range lost {
				p.kill()
			}
			wait.NoError(t, clusterMax, func() error {
				if _, out, why := survivor.cairn("recover", "--yes", "--lost", "a1,b1"); !strings.Contains(out, "done: ") {
					return fmt.Errorf("recover says %q, want it to succeed", out+why)
				}
				return nil
			})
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
