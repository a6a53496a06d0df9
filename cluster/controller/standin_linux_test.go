package controller

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

func TestStandInIsRemovedOnlyIfItIsOwnAndUnused(t *testing.T) {
	fsys, top := vfsx.OS(), t.TempDir()
	own, link, open := filepath.Join(top, "own"), filepath.Join(top, "link"), filepath.Join(top, "open")
	if err := errors.Join(os.Mkdir(own, 0o700), os.Symlink(own, link), os.Mkdir(open, 0o700), os.Chmod(open, 0o755)); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{link, open} {
		if makeMemoryDir(fsys, dir) == nil {
			t.Errorf("%s is accepted as a stand-in", dir)
		}
		err := RemoveStandIn(fsys, dir)
		if names, gone := os.ReadDir(dir); err != nil || gone != nil || len(names) > 0 {
			t.Errorf("%s has %v (%v, %v), want it untouched", dir, names, err, gone)
		}
	}
	lock, err := lockDir(fsys, own)
	if err != nil {
		t.Fatal(err)
	}
	if err := RemoveStandIn(fsys, own); !errs.Is(err, errs.Busy) {
		t.Errorf("with a stand-in in use: got %v, want Busy", err)
	}
	if err := errors.Join(lock.Close(), RemoveStandIn(fsys, own)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(own); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the unused stand-in is still there (%v)", err)
	}
}
