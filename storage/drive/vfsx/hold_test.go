package vfsx_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestHold checks that all operations through the file system of an open drive affect only that drive, even after its
// directory was exchanged with another one.
func TestHold(t *testing.T) {
	for name, fs := range map[string]vfsx.FS{"memory": memfs.New(), "system": vfsx.OS()} {
		for _, encrypt := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, encrypted %v", name, encrypt), func(t *testing.T) { exchanged(t, fs, encrypt) })
		}
	}
}

func exchanged(t *testing.T, fs vfsx.FS, encrypt bool) {
	dir := t.TempDir()
	do(t, fs.MkdirAll(dir, 0o755))
	a, b := filepath.Join(dir, "a"), filepath.Join(dir, "b")
	var below vfsx.FS = fs
	if encrypt {
		e, err := vfsx.NewEncrypted(fs, vfsx.EncryptedConfig{Write: true, Seals: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil },
			Dirs: []vfsx.EncryptedDir{{Path: a, DirPrefixes: []string{"state"}, Drive: true},
				{Path: b, DirPrefixes: []string{"state"}, Drive: true}}})
		do(t, err)
		below = e
	}
	held := map[string]vfsx.FS{}
	write := func(drive, name string) {
		t.Helper()
		h := held[drive]
		f, err := h.Create(h.PathJoin(drive, "state", name), vfs.WriteCategoryUnspecified)
		do(t, err)
		_, err = f.Write([]byte(drive + name))
		do(t, err, f.Sync(), f.Close())
	}
	for _, drive := range []string{a, b} {
		do(t, fs.MkdirAll(fs.PathJoin(drive, "state"), 0o755))
		h, err := vfsx.Hold(vfsx.WithTimeouts(below, []string{a, b}), drive)
		do(t, err)
		held[drive] = h
		l, err := h.Lock(h.PathJoin(drive, "lock"))
		do(t, err)
		defer l.Close()
		write(drive, "1.log")
		write(drive, "old.log")
	}
	do(t, fs.Rename(a, dir+"/x"), fs.Rename(b, a), fs.Rename(dir+"/x", b))
	for _, drive := range []string{a, b} {
		h := held[drive]
		write(drive, "1.log") // replaces the drive's own file
		write(drive, "2.log")
		do(t, h.Rename(h.PathJoin(drive, "state/2.log"), h.PathJoin(drive, "state/3.log")), h.Remove(h.PathJoin(drive, "state/old.log")),
			vfsx.ReplaceFile(h, h.PathJoin(drive, "mark"), []byte(drive)))
		if _, err := h.Open(h.PathJoin(drive, "state/none")); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), drive+"/state/none") {
			t.Errorf("an error does not name the path: %v", err)
		}
		names, err := h.List(h.PathJoin(drive, "state"))
		slices.Sort(names)
		if err != nil || fmt.Sprint(names) != "[1.log 3.log]" {
			t.Errorf("%s has %q, %v", drive, names, err)
		}
		for _, name := range []string{"1.log", "3.log"} {
			f, err := h.Open(h.PathJoin(drive, "state", name))
			do(t, err)
			text, err := io.ReadAll(f)
			if want := drive + strings.Replace(name, "3", "2", 1); err != nil || string(text) != want {
				t.Errorf("%s of %s reads as %q, %v", name, drive, text, err)
			}
			do(t, f.Close())
		}
	}
	for path, drive := range map[string]string{a: b, b: a} { // by its path, each drive is where the other one was
		if mark, err := vfsx.ReadAtMost(fs, fs.PathJoin(path, "mark"), 1000); err != nil || string(mark) != drive {
			t.Errorf("%s has the mark %q, %v", path, mark, err)
		}
	}
}

func TestHeldDirectoryGetsNoLockOfAnotherDiskAndDoesNotLookDamaged(t *testing.T) {
	for name, fs := range map[string]vfsx.FS{"memory": memfs.New(), "system": vfsx.OS()} {
		dir := filepath.Join(t.TempDir(), "drive")
		do(t, fs.MkdirAll(fs.PathJoin(dir, "state"), 0o755))
		held, err := vfsx.Hold(fs, dir)
		do(t, err)
		before, err := held.Lock(fs.PathJoin(dir, "used.lock"))
		do(t, err)
		do(t, before.Close(), fs.Rename(dir, dir+".old"), fs.MkdirAll(dir, 0o755))
		for _, file := range []string{"used.lock", "new.lock", "state/LOCK"} {
			if _, err := held.Lock(fs.PathJoin(dir, file)); !errs.Is(err, errs.DriveFailed) || errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s: locking %s returns %v, want DriveFailed and no missing file", name, file, err)
			}
		}
		after, err := fs.Lock(fs.PathJoin(dir, "used.lock")) // the other disk stays available
		do(t, err)
		do(t, after.Close())
		vfsx.Release(held)
	}
}

// TestAnswering checks that a call that hangs delays its caller by a few seconds, and that later calls fail immediately
// until it returns. Other drives are not affected, and errors stay unchanged.
func TestAnswering(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := memfs.New()
		for _, dir := range []string{"/a", "/b"} {
			do(t, m.MkdirAll(dir, 0o755), vfsx.ReplaceFile(m, dir+"/file", []byte("text")))
		}
		fs := vfsx.WithTimeouts(m, []string{"/a", "/b"})
		read := func(name string) error {
			text, err := vfsx.ReadAtMost(fs, name, 100)
			if err == nil && string(text) != "text" {
				t.Errorf("%q", text)
			}
			return err
		}
		do(t, read("/a/file"), read("/b/file"))
		if err := read("/a/none"); !errors.Is(err, os.ErrNotExist) {
			t.Error(err)
		}
		answer := make(chan struct{})
		release := sync.OnceFunc(func() { close(answer) })
		defer release()
		m.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpRead && strings.HasPrefix(path, "/a") {
				<-answer
				return syscall.EIO
			}
			return nil
		})
		for i, most := range []time.Duration{vfsx.ReadTimeout, 0} {
			began := time.Now()
			if err := read("/a/file"); err == nil || !strings.Contains(err.Error(), "does not respond") {
				t.Errorf("%d: %v", i, err)
			}
			if took := time.Since(began); took > most {
				t.Errorf("%d: it took %s", i, took)
			}
			do(t, read("/b/file"))
		}
		release()
		time.Sleep(time.Second)
		if err := read("/a/file"); !errors.Is(err, syscall.EIO) {
			t.Error(err)
		}
	})
}
