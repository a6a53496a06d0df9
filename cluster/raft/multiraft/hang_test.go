package multiraft

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/test/testkit/memfs"
)

// Operations that hold the host's lock end when their drive is dropped, whichever call to the drive hangs. Otherwise,
// one drive would stop the start of a node, and all changes of its replicas.
func TestHangingDriveReleasesTheLock(t *testing.T) {
	t.Parallel()
	cfg := fastConfig()
	cfg.Cache = pebble.NewCache(1) // every read reaches the drive
	t.Cleanup(cfg.Cache.Unref)
	stored := newCell(t, memfs.New(), 1, cfg)
	stored.birth(testGroup(1, 0))
	stored.fill(1, 0, 5)
	stored.close()
	own, other := testGroup(1, 0).Replicas[0], testGroup(2, 0).Replicas[0]
	for name, operation := range map[string]func(*cell, Drive) error{
		"open":    func(c *cell, d Drive) error { return c.h.AddDrive(d) },
		"birth":   func(c *cell, _ Drive) error { return c.h.Birth(testGroup(2, 0), noBirth) },
		"create":  func(c *cell, _ Drive) error { return c.h.CreateReplica(2, other) },
		"destroy": func(c *cell, _ Drive) error { return c.h.DestroyReplica(Removal{group: 1, replica: own.ID}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := int64(0)
			for ; ; n++ {
				c := newCell(t, stored.fs.CrashClone(1), 0, cfg)
				d := c.drive(0)
				d.Space = func() (free, reserve int64, err error) { return 1, 0, d.Check() }
				if name != "open" {
					if err := c.h.AddDrive(d); err != nil {
						t.Fatal(err)
					}
				}
				if !hangsAt(t, c, n, func() error { return operation(c, d) }) {
					break
				}
			}
			if n < 2 {
				t.Errorf("only %d calls were tried", n)
			}
		})
	}
}

// hangsAt lets drive 0 hang after n calls of an operation, and checks that another drive can be added once drive 0 is
// dropped. It reports whether the operation made that many calls.
func hangsAt(t *testing.T, c *cell, n int64, operation func() error) bool {
	t.Helper()
	spare := c.drive(1)
	hung, respond := make(chan struct{}), make(chan struct{})
	var calls atomic.Int64
	var where atomic.Value
	hang := sync.OnceFunc(func() { close(hung) })
	// Changes of the stores are left out: they are many, and Pebble makes them in its own goroutines.
	c.fs.SetHook(func(op memfs.Op, path string) error {
		inStore := strings.Contains(path, "/raftlog") || strings.Contains(path, "/state")
		if strings.Contains(path, c.dir(0)) && (op == memfs.OpRead || !inStore) && calls.Add(1) > n {
			where.CompareAndSwap(nil, fmt.Sprint(op, " ", path))
			hang()
			<-respond
		}
		return nil
	})
	ended := make(chan error, 1)
	go func() { ended <- operation() }()
	select {
	case err := <-ended:
		close(respond)
		if err != nil {
			t.Fatal(err)
		}
		more := calls.Load() > n // a goroutine of Pebble got the call that hangs
		c.close()
		return more
	case <-hung:
	}
	if ds := c.h.drive(driveID(0)); ds != nil {
		ds.fail(errors.New("it hangs")) // DropDrive does that only after closePatience
	}
	c.h.DropDrive(driveID(0))
	added := make(chan error, 1)
	go func() { added <- c.h.AddDrive(spare) }()
	select {
	case err := <-added:
		if err != nil {
			t.Errorf("call %d (%s) hangs: %v", n, where.Load(), err)
		}
	case <-time.After(patience / 4):
		close(respond)
		t.Fatalf("call %d (%s) hangs, and no other drive can be added", n, where.Load())
	}
	close(respond)
	<-ended
	_ = c.h.Close() // it may report the drive
	return true
}
