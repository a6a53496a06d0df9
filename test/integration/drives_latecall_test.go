//go:build integration

package integration

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestDriveWaitsForItsFormerCalls has a drive that fails while the creation of a table hangs. If the drive were opened
// again, Pebble could choose the same name, and the late call would empty that table. It runs in real time, because
// the failed Pebble stays blocked.
func TestDriveWaitsForItsFormerCalls(t *testing.T) {
	tier.Integration(t)
	for _, store := range []string{"raftlog", "state", "index"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			s := newFew(t, 3)
			s.tune = func(t *core.Tuning) {
				t.Controller.Tick = 10 * time.Millisecond
				t.Raft.LogMemTableBytes, t.Raft.StateMemTableBytes = 256<<10, 256<<10
				t.Drive = func(d *drive.Config) { d.FlushBytes = 1 << 20 }
			}
			s.mustOpen()
			t.Cleanup(func() { s.close() })
			s.waitHealthy(3)
			var first sync.Once
			hangs, release := make(chan struct{}), make(chan struct{})
			end := sync.OnceFunc(func() { close(release) })
			defer end()
			s.fs.SetHook(func(op memfs.Op, path string) error {
				if op == memfs.OpCreate && strings.HasPrefix(path, driveDir(2)+"/"+store) && strings.HasSuffix(path, ".sst") {
					hang := false
					if first.Do(func() { hang = true }); hang {
						close(hangs)
						<-release
					}
				}
				return nil
			})
			for i, hung := 0, false; !hung; i++ {
				s.put(fmt.Sprint(i, strings.Repeat("k", 900)), []int{1000, 50_000}[i%2])
				select {
				case <-hangs:
					hung = true
				default:
				}
			}
			for _, d := range s.Controller.Drives() {
				if d.Dir() == driveDir(2) {
					d.Fail(errs.New(errs.Timeout, "test", "", "it does not respond"))
				}
			}
			open := func() int { return len(s.Controller.Drives()) }
			wait.Until(t, time.Minute, "the drive is closed", func() bool { return open() == 2 })
			time.Sleep(2 * time.Second) // many attempts to open it
			if open() == 3 {
				t.Fatal("the drive was opened again while a call of its former Pebble hangs")
			}
			end()
			s.waitHealthy(3)
			s.wantAll()
		})
	}
}
