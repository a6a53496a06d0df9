package aside

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

func noon() time.Time { return time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC) }

func write(t *testing.T, fsys vfsx.FS, name, content string) {
	t.Helper()
	if err := errors.Join(vfsx.MakeDir(fsys, path.Dir(name)), vfsx.ReplaceFile(fsys, name, []byte(content))); err != nil {
		t.Fatal(err)
	}
}

func read(fsys vfsx.FS, name string) string {
	b, _, _ := vfsx.ReadSeen(fsys, name, 99)
	return string(b)
}

func TestMoveNeverOverwrites(t *testing.T) {
	fsys, entry := memfs.New(), Name(Corrupt, noon())
	want := map[string]string{"state": "first", "state~": "second", "state~~": "third"}
	for _, content := range []string{"first", "second", "third"} {
		write(t, fsys, "/d/state/rows", content)
		if moved, err := Move(fsys, "/d", entry, "raftlog", "state"); !moved || err != nil {
			t.Fatalf("Move returned %v, %v; want true", moved, err)
		}
	}
	for name, content := range want {
		if got := read(fsys, path.Join("/d", entry, name, "rows")); got != content {
			t.Errorf("%s holds %q, want %q", name, got, content)
		}
	}
}

func TestMoveCreatesNoEmptyOrUnlistedEntry(t *testing.T) {
	fsys := memfs.New()
	write(t, fsys, "/d/state/rows", "rows")
	if moved, err := Move(fsys, "/d", Name(Restore, noon()), "raftlog"); moved || err != nil {
		t.Errorf("Move of a missing file returned %v, %v; want false", moved, err)
	}
	if _, err := Move(fsys, "/d", "old", "state"); !errs.Is(err, errs.InvalidArgument) {
		t.Errorf("Move to a name that List ignores returned %v, want InvalidArgument", err)
	}
	if names, _ := fsys.List("/d"); !slices.Equal(names, []string{"state"}) {
		t.Errorf("the directory has %q, want only state", names)
	}
}

func TestMoveKeepsItsOrderInAPowerCut(t *testing.T) {
	fsys, entry, names := memfs.New(), Name(Restore, noon()), []string{"a", "b", "c"}
	for _, name := range names {
		write(t, fsys, "/d/"+name+"/rows", name)
	}
	var cuts []*memfs.Mem
	fsys.SetHook(func(op memfs.Op, _ string) error {
		cuts = append(cuts, fsys.KillClone())
		for range 8 {
			if op == memfs.OpRename { // not right after one: Mem can tear it, unlike a file system with a journal
				cuts = append(cuts, fsys.CrashClone(uint64(len(cuts))))
			}
		}
		return nil
	})
	if _, err := Move(fsys, "/d", entry, names...); err != nil {
		t.Fatal(err)
	}
	for i, cut := range cuts {
		stayed := false
		for _, name := range names {
			moved := read(cut, path.Join("/d", entry, name, "rows")) == name
			if moved && stayed {
				t.Errorf("cut %d: %s has moved before an earlier name", i, name)
			}
			stayed = stayed || !moved
		}
		if _, err := Move(cut, "/d", entry, names...); err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if read(cut, path.Join("/d", entry, name, "rows")) != name {
				t.Errorf("cut %d: %s is not in the entry after a second call", i, name)
			}
		}
	}
}

func TestOnlyEntriesAreListedAndFreed(t *testing.T) {
	fsys := memfs.New()
	entries := map[string]Reason{
		UnusedName("0123456789abcdef"): Unused,
		// The names of earlier releases.
		"state.corrupt": Corrupt, "raftlog.corrupt-2": Corrupt, "replaced-20250102T030405Z": Replaced,
		"replaced-metadata-20250102T030405": Restore, "replaced-metadata-20250102T030405.tmp": Restore,
	}
	for _, reason := range []Reason{Corrupt, Restore, Outdated, Replaced} {
		entries[Name(reason, noon())] = reason
	}
	others := []string{"state", "extents", "replaced-disk", "unused-disks", "state.corrupt.saved"}
	for name := range entries {
		write(t, fsys, "/d/"+name+"/a", "12345")
		write(t, fsys, "/d/"+name+"/sub/b", "678")
	}
	for _, name := range others {
		write(t, fsys, "/d/"+name+"/a", name)
	}
	for _, name := range append(others, "", ".", "state.corrupt/sub", "state.corrupt/../state") {
		if err := Free(fsys, "/d", fmt.Sprint("/d/", name)); !errs.Is(err, errs.NotFound) {
			t.Errorf("Free of %q returned %v, want NotFound", name, err)
		}
	}
	listed, err := List(fsys, "/d")
	if len(listed) != len(entries) || err != nil {
		t.Fatalf("List returned %v, %v; want %v", listed, err, entries)
	}
	for _, e := range listed {
		if size, err := Size(t.Context(), fsys, e.Path); e.Reason != entries[path.Base(e.Path)] || size != 8 || err != nil {
			t.Errorf("%v has %d bytes (%v), want 8 and the reason %s", e, size, err, entries[path.Base(e.Path)])
		}
		if err := Free(fsys, "/d", e.Path); err != nil {
			t.Error(err)
		}
	}
	if names, _ := fsys.List("/d"); len(names) != len(others) {
		t.Errorf("%q are left, want %q", names, others)
	}
}

func TestFreeFollowsNoLink(t *testing.T) {
	fsys, dir := vfsx.OS(), t.TempDir()
	entry := path.Join(dir, Name(Replaced, noon()))
	write(t, fsys, dir+"/state/rows", "in use")
	write(t, fsys, entry+"/sub/file", "old")
	if err := os.Symlink(dir+"/state", entry+"/link"); err != nil {
		t.Fatal(err)
	}
	if err := Free(fsys, dir, entry); err != nil {
		t.Fatal(err)
	}
	if names, _ := fsys.List(dir); len(names) != 1 || read(fsys, dir+"/state/rows") != "in use" {
		t.Errorf("%q are left, want only state with its file", names)
	}
}

func TestOrdinaryNamesCostNoAllocations(t *testing.T) {
	for _, name := range []string{"state", "raftlog", "extents", "drives.json"} {
		if n := testing.AllocsPerRun(10, func() { ReasonOf(name) }); n > 0 {
			t.Errorf("ReasonOf(%q) allocates %.0f times, want 0", name, n)
		}
	}
}
