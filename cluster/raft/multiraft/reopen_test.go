package multiraft

import (
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/test/testkit/memfs"
)

// Pebble reads the tables of the log in the background, so the drive can fail before its state is open.
func TestDriveThatFailsWhileOpeningKeepsNoLock(t *testing.T) {
	t.Parallel()
	c := newCell(t, memfs.New(), 1, fastConfig())
	defer c.close()
	d := c.drive(0)
	<-c.h.DropDrive(d.ID)

	logOpen, failed := make(chan struct{}), make(chan struct{})
	reportLogOpen := sync.OnceFunc(func() { close(logOpen) })
	d.Fail = func(error) { close(failed) }
	c.fs.SetHook(func(op memfs.Op, path string) error {
		switch {
		case op == memfs.OpRead && strings.Contains(path, "/raftlog/") && strings.HasSuffix(path, ".sst"):
			<-logOpen
			return syscall.EIO
		case strings.HasSuffix(path, "/state"):
			reportLogOpen()
			<-failed
		}
		return nil
	})
	if _, err := c.h.openStores(d); err != nil {
		t.Fatal(err)
	}
	c.fs.SetHook(nil)
	if err := c.h.AddDrive(c.drive(0)); err != nil {
		t.Errorf("the drive works again and should open: %v", err)
	}
}

func TestDriveThatIsDroppedWhileFailingKeepsNoLock(t *testing.T) {
	t.Parallel()
	c := newCell(t, memfs.New(), 1, fastConfig())
	defer c.close()
	for range 10 { // closing notices the failure only by chance
		d := c.drive(0)
		ds := c.h.drive(d.ID)
		ds.opening.Lock() // delays the release of the lock files
		time.AfterFunc(20*time.Millisecond, ds.opening.Unlock)
		go ds.fail(syscall.EIO)
		<-ds.failed
		<-c.h.DropDrive(d.ID)
		if err := c.h.AddDrive(d); err != nil {
			t.Fatalf("the drive works again and should open: %v", err)
		}
	}
}
