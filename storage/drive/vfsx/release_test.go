package vfsx_test

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// closeCounter is a file system whose pinned directory counts how often it is closed.
type closeCounter struct {
	*memfs.Mem
	closes int
}

func (c *closeCounter) Pin(dir string) (string, any, error) {
	alias, _, err := c.Mem.Pin(dir)
	return alias, c, err
}

func (c *closeCounter) Close() error {
	c.closes++
	return nil
}

// The path of a closed directory can refer to another drive, so no call may use it any more.
func TestReleaseClosesTheDirectoryAfterTheLastCall(t *testing.T) {
	fs := &closeCounter{Mem: memfs.New()}
	do(t, fs.MkdirAll("/drive", 0o755))
	held, err := vfsx.Hold(fs, "/drive")
	do(t, err)
	fs.SetHook(func(memfs.Op, string) error {
		if vfsx.Release(new(vfsx.Fence).Wrap(held)); fs.closes != 0 {
			t.Error("want the directory to stay open during a call")
		}
		return nil
	})
	do(t, held.MkdirAll("/drive/first", 0o755))
	if _, err := held.Stat("/drive/first"); err == nil || fs.closes != 1 {
		t.Errorf("want one close, and an error for later calls, got %d and %v", fs.closes, err)
	}
}

// openCounter is a file system that counts the files that were created and not closed.
type openCounter struct {
	*memfs.Mem
	open int
}

type countedFile struct {
	vfs.File
	fs *openCounter
}

func (c *openCounter) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := c.Mem.Create(name, category)
	c.open++
	return countedFile{f, c}, err
}

func (f countedFile) Close() error {
	f.fs.open--
	return f.File.Close()
}

func TestReleaseClosesAbandonedFilesOnceAndNeverDuringACall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := &openCounter{Mem: memfs.New()}
		do(t, fs.MkdirAll("/drive", 0o755))
		held, err := vfsx.Hold(fs, "/drive")
		do(t, err)
		idle, err := held.Create("/drive/idle", vfs.WriteCategoryUnspecified)
		do(t, err)
		busy, err := held.Create("/drive/busy", vfs.WriteCategoryUnspecified)
		do(t, err)
		time.Sleep(time.Hour)
		fs.SetHook(func(memfs.Op, string) error {
			fs.SetHook(nil)
			if time.Sleep(time.Minute); vfsx.Stalled(held) != time.Minute {
				t.Errorf("the drive is stalled for %v, want the time of the sync", vfsx.Stalled(held))
			}
			if vfsx.Release(held); fs.open != 1 {
				t.Errorf("%d files are open, want only the one that is in a call", fs.open)
			}
			return nil
		})
		do(t, busy.Sync())
		if _, err := idle.Write([]byte("late")); err == nil {
			t.Error("want an error for a write after the release")
		}
		if do(t, idle.Close()); fs.open != 0 || vfsx.Stalled(held) != 0 {
			t.Errorf("%d files are open, and the drive is stalled for %v, want 0 for both", fs.open, vfsx.Stalled(held))
		}
	})
}
