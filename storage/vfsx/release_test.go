package vfsx_test

import (
	"testing"

	"cairn/storage/vfsx"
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
