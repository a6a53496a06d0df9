//go:build integration

package integration

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestSyncFailsWhileADriveReturns has one unreliable drive of three. While cairn opens it again, one sync of a
// directory fails. The drive may fail for that, but the process must not. It runs in real time, because
// Pebble stays blocked.
func TestSyncFailsWhileADriveReturns(t *testing.T) {
	tier.Integration(t)
	for _, store := range []string{"raftlog", "state", "index"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			const dir = "/data/zone-b/drive-1"
			fs := memfs.New()
			c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Tune: func(t *core.Tuning) {
				t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout, t.Controller.Tick = 300*time.Millisecond, 50*time.Millisecond, 10*time.Millisecond
			}})
			defer c.Close()
			await := func(drives int) {
				wait.Until(t, time.Minute, fmt.Sprintf("%d drives are open", drives), func() bool { return len(c.Controller.Drives()) == drives })
			}
			for n := range 8 {
				if err := fs.Rename(dir, "/away"); err != nil {
					t.Fatal(err)
				}
				await(2)
				time.Sleep(500 * time.Millisecond) // so that the fault hits the next open, not the close
				remove := fs.Inject(memfs.Fault{Ops: memfs.OpSyncDir, Path: dir + "/" + store, After: n, Times: 1, Err: syscall.EIO})
				if err := fs.Rename("/away", dir); err != nil {
					t.Fatal(err)
				}
				await(3)
				remove()
			}
		})
	}
}
