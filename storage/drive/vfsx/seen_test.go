package vfsx_test

import (
	"errors"
	"os"
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

func TestReplaceSeen(t *testing.T) {
	for name, fs := range map[string]vfsx.FS{"memory": memfs.New(), "system": vfsx.OS()} {
		t.Run(name, func(t *testing.T) {
			dir := "/drive"
			if name == "system" {
				dir = t.TempDir()
			}
			file := fs.PathJoin(dir, "keys")
			if _, seen, err := vfsx.ReadSeen(fs, fs.PathJoin(dir, "lost", "keys"), 9); !errors.Is(err, os.ErrNotExist) || seen != (vfsx.Seen{}) {
				t.Fatal("the directory is not there, and that proves something:", seen, err)
			}
			if err := vfsx.MakeDir(fs, dir); err != nil {
				t.Fatal(err)
			}
			if _, err := vfsx.ReplaceSeen(fs, file, []byte("blind"), vfsx.Seen{}); !errors.Is(err, vfsx.ErrNotSeen) {
				t.Fatal("written without a look:", err)
			}
			data, none, err := vfsx.ReadSeen(fs, file, 9)
			if data != nil || none.There() || err != nil {
				t.Fatal(data, none, err)
			}
			first, err := vfsx.ReplaceSeen(fs, file, []byte("first"), none)
			if err != nil || !first.There() {
				t.Fatal(first, err)
			}
			if _, err := vfsx.ReplaceSeen(fs, file, []byte("again"), none); !errors.Is(err, vfsx.ErrNotSeen) {
				t.Fatal("a file was replaced that came after the look:", err)
			}
			if err := vfsx.ReplacePrivateFile(fs, file, []byte("another")); err != nil {
				t.Fatal(err)
			}
			if _, err := vfsx.ReplaceSeen(fs, file, []byte("second"), first); !errors.Is(err, vfsx.ErrNotSeen) {
				t.Fatal("another file was replaced than the one that was seen:", err)
			}
			if _, _, err := vfsx.ReadSeen(fs, file, 3); err == nil {
				t.Fatal("a file over the limit was read")
			}
			data, seen, err := vfsx.ReadSeen(fs, file, 9)
			if string(data) != "another" || err != nil {
				t.Fatalf("%q, %v", data, err)
			}
			if _, err := vfsx.ReplaceSeen(fs, file, []byte("second"), seen); err != nil {
				t.Fatal(err)
			}
			if names, err := fs.List(dir); len(names) != 1 || err != nil {
				t.Error(names, err)
			}
		})
	}
}

func TestUnreadableFileIsKeptWhenItIsReplaced(t *testing.T) {
	for _, links := range []bool{true, false} {
		mem := memfs.New()
		var fs vfsx.FS = mem
		if !links {
			fs = withoutLinks{mem}
		}
		do(t, vfsx.ReplaceFile(fs, "/keys", []byte("old")))
		cure, err := mem.BreakSector("/keys", 0)
		do(t, err)
		_, seen, _ := vfsx.ReadSeen(fs, "/keys", 100)
		_, err = vfsx.ReplaceSeen(fs, "/keys", []byte("new"), seen)
		do(t, err)
		cure()
		for name, want := range map[string]string{"/keys": "new", "/keys.unreadable-1": "old"} {
			if got, err := vfsx.ReadAtMost(fs, name, 100); string(got) != want {
				t.Errorf("with links: %v: %s has %q (%v), want %q", links, name, got, err, want)
			}
		}
	}
}

type withoutLinks struct{ *memfs.Mem }

func (withoutLinks) Link(_, _ string) error { return vfsx.ErrUnsupported }
