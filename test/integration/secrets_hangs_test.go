//go:build integration

package integration

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/keys/escrow"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// hang says which calls to drives do not return.
type hang struct {
	ops     memfs.Op
	in      string // a drive hangs when this directory of it is used
	after   int    // and so many calls there have returned
	drives  int    // of 5
	encrypt bool   // metadata
}

// TestDrivesHangAtTheStart: a store starts within seconds although calls to some of its drives do not return, says
// which ones, and uses them when they respond.
func TestDrivesHangAtTheStart(t *testing.T) {
	tier.Integration(t)
	for name, ops := range map[string]memfs.Op{
		"all": memfs.OpAny, "stat": memfs.OpStat, "open": memfs.OpOpen, "read": memfs.OpRead, "list": memfs.OpList,
		"create": memfs.OpCreate, "write": memfs.OpWrite, "sync": memfs.OpSync | memfs.OpSyncDir, "rename": memfs.OpRename,
	} {
		for _, encrypt := range []bool{false, true} {
			for _, drives := range []int{1, 2} {
				t.Run(fmt.Sprintf("%s on %d, encrypted metadata %v", name, drives, encrypt), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) { hangs(t, hang{ops: ops, drives: drives, encrypt: encrypt}) })
				})
			}
		}
	}
}

// TestDrivesHangWhileTheyAreOpened: the same for calls in the middle. A Pebble whose drive hangs is left behind, so
// this takes real time.
func TestDrivesHangWhileTheyAreOpened(t *testing.T) {
	tier.Integration(t)
	for i, folder := range []string{"raftlog", "state", "index", "extents"} {
		for _, after := range []int{0, 10, 60} {
			t.Run(fmt.Sprintf("%s after %d calls", folder, after), func(t *testing.T) {
				t.Parallel()
				hangs(t, hang{ops: memfs.OpAny, in: folder, after: after, drives: 1 + i%2, encrypt: after == 10})
			})
		}
	}
}

func hangs(t *testing.T, h hang) {
	fs := memfs.New()
	open := func() *core.Core {
		t.Helper()
		return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 5, Workers: true,
			Tune: harness.EncryptMetadata(h.encrypt)})
	}
	c := open()
	write(t, c, "new")
	closed(t, c)
	respond := make(chan struct{})
	release := sync.OnceFunc(func() { close(respond) })
	defer release()
	calls := make([]atomic.Int64, h.drives)
	fs.SetHook(func(op memfs.Op, path string) error {
		for i := range calls {
			rest, ok := strings.CutPrefix(path, fmt.Sprintf("/data/zone-a/drive-%d", i+1))
			if !ok || op&h.ops == 0 {
				continue
			}
			if strings.HasPrefix(strings.TrimPrefix(rest, "/"), h.in) {
				calls[i].Add(1)
			}
			if calls[i].Load() > int64(h.after) {
				<-respond
			}
		}
		return nil
	})
	if h.after == 0 { // as 'cairn server' does before it opens the store
		cfg := config.Default()
		cfg.DataDir, cfg.DrivesPerZone = "/data", 5
		if _, err := escrow.RestoreKeyFiles(fs, &cfg, nil); err != nil {
			t.Error(err)
		}
	}
	began := time.Now()
	stuck := time.AfterFunc(time.Minute, release) // a start that waits for these drives fails the test instead of hanging
	c = open()
	stuck.Stop()
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("the start took %s", took)
	}
	if h.after == 0 {
		wait.NoError(t, 2*time.Minute, func() error {
			for i, d := range c.Controller.DriveStatus() {
				if hung := i < h.drives; hung != (d.Trouble != "") || hung && !strings.Contains(d.Trouble, "not respond") {
					return fmt.Errorf("%s: hangs %v, open %v, trouble %q", d.Path, hung, d.Open, d.Trouble)
				}
			}
			return nil
		})
	}
	wait.NoError(t, 2*time.Minute, c.Ready)
	read(t, c, "new")
	release()
	wait.NoError(t, 2*time.Minute, func() error {
		if n := len(c.Controller.Drives()); n != 5 {
			return fmt.Errorf("%d of 5 drives are in use: %+v", n, c.Controller.DriveStatus())
		}
		return nil
	})
	read(t, c, "new")
	closed(t, c)
}
