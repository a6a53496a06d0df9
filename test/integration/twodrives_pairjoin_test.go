//go:build integration

package integration

import (
	"syscall"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// The ledger relies on this.
func TestPairSurvivesEitherDriveRightAfterANodeHasJoined(t *testing.T) {
	tier.Integration(t)
	const oneNodeWithTwoDrives = 2208462213 // a seed
	for lost := range 2 {
		bubble.TestWithFailedDrive(t, func(t *testing.T) {
			h := newProtectionHistory(t, oneNodeWithTwoDrives)
			defer end(t, h.Cluster)
			a := h.Nodes[0]
			h.addNode()
			if voters := votersOf(h.Cluster, topology.SystemGroup); len(h.joined) != 2 || len(voters) != 1 || len(h.dirs[string(a.Name)]) != 2 {
				t.Fatalf("%d of %d nodes have voters, want only the first of two, on two drives", len(voters), len(h.joined))
			}
			h.checkSentence()
			defer a.FS().Inject(memfs.Fault{Path: h.dirs[string(a.Name)][lost], Ops: memfs.OpRead | memfs.OpWrite | memfs.OpSync,
				Err: syscall.EIO})()
			time.Sleep(30 * time.Second)
			for _, n := range h.joined {
				wait.NoError(t, time.Minute, func() error { return putInline(t, n) })
			}
			if open := len(coreAt(a).Controller.Drives()); open != 1 {
				t.Errorf("%d drives are open, want one to have failed", open)
			}
		})
	}
}
