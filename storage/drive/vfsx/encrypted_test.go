package vfsx_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

func encryptedOver(t *testing.T, m *memfs.Mem, write bool, seals ...seal.Key) *vfsx.Encrypted {
	t.Helper()
	e, err := vfsx.NewEncrypted(m, vfsx.EncryptedConfig{
		Dirs: []vfsx.EncryptedDir{{Path: "/d", DirPrefixes: []string{"state"}, Files: []string{"damage"}},
			{Path: "/d/inner", DirPrefixes: []string{"index"}}}, Write: write,
		Seals: func() ([]seal.Key, error) { return seals, nil },
	})
	do(t, err)
	for _, dir := range []string{"/d", "/d/inner"} {
		hold(t, e, dir)
	}
	return e
}

// hold locks a directory for the rest of the test, like any user of the drive. The same process may do this more than
// once.
func hold(t *testing.T, e *vfsx.Encrypted, dir string) {
	t.Helper()
	names, err := e.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	do(t, err)
	_, err = e.Lock(fmt.Sprintf("%s/lock-%d", dir, len(names)))
	do(t, err)
}

func do(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, fs vfs.FS, name string, text []byte) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	do(t, err)
	was := bytes.Clone(text)
	_, err = f.Write(text)
	do(t, err, f.Sync(), f.Close())
	if !bytes.Equal(was, text) {
		t.Fatal("a write has changed what it was given")
	}
}

func readFile(t *testing.T, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	do(t, err)
	defer f.Close()
	b, err := io.ReadAll(f)
	do(t, err)
	fi, err := fs.Stat(name)
	do(t, err)
	if fi.Size() != int64(len(b)) {
		t.Fatalf("%s has %d bytes and says %d", name, len(b), fi.Size())
	}
	return b
}

// TestEncrypted checks that the drive does not contain metadata in plain text, and that everything else is unchanged.
func TestEncrypted(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/d/state", 0o755), m.MkdirAll("/d/other", 0o755), m.MkdirAll("/d/inner/state", 0o755), m.MkdirAll("/d/inner/index/deep", 0o755))
	text := []byte("the name of an object")
	writeFile(t, m, "/d/state/old.sst", text)
	e := encryptedOver(t, m, true, seal.Key{1})
	for name, hidden := range map[string]bool{
		"/d/state/a": true, "/d/damage.json": true, "/d/other/a": false, "/d/b": false, "/d/inner/state/a": false, "/d/inner/index/deep/a": true,
	} {
		writeFile(t, e, name, text)
		if got := readFile(t, e, name); !bytes.Equal(got, text) {
			t.Errorf("%s reads as %q", name, got)
		}
		if plain := bytes.Contains(readFile(t, m, name), text); plain == hidden {
			t.Errorf("%s lies there plain: %v", name, plain)
		}
	}
	if got := readFile(t, e, "/d/state/old.sst"); !bytes.Equal(got, text) {
		t.Errorf("a file from before reads as %q", got)
	}
	n, err := e.Rewrite()
	do(t, err)
	if n != 1 || bytes.Contains(readFile(t, m, "/d/state/old.sst"), text) || !bytes.Equal(readFile(t, e, "/d/state/old.sst"), text) {
		t.Errorf("%d files were rewritten", n)
	}
	if n, err := e.Rewrite(); n != 0 || err != nil {
		t.Error(n, err)
	}

	// Another seal key takes over. Without a matching one, no file can be opened, because it would look damaged.
	encryptedOver(t, m, true, seal.Key{2}, seal.Key{1})
	e = encryptedOver(t, m, false, seal.Key{2})
	if got := readFile(t, e, "/d/state/a"); !bytes.Equal(got, text) {
		t.Errorf("by another seal key it reads as %q", got)
	}
	if _, err := vfsx.NewEncrypted(m, vfsx.EncryptedConfig{Dirs: []vfsx.EncryptedDir{{Path: "/d"}},
		Seals: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil }}); err == nil || !strings.Contains(err.Error(), "no seal key") {
		t.Error("without the seal key:", err)
	}
	if n, err := e.Rewrite(); n != 1 || err != nil { // encryption is disabled now
		t.Error(n, err)
	}
	if got := readFile(t, m, "/d/state/old.sst"); !bytes.Equal(got, text) {
		t.Errorf("turned off, it lies there as %q", got)
	}
}

// TestEncryptedReads checks that any part of a file is read as it was written, with any size of reads and writes.
func TestEncryptedReads(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/d/state", 0o755))
	e := encryptedOver(t, m, true, seal.Key{1})
	rng := rand.New(rand.NewPCG(1, 2))
	var want []byte
	f, err := e.Create("/d/state/a", vfs.WriteCategoryUnspecified)
	do(t, err)
	for range 60 {
		p := make([]byte, rng.IntN([]int{3, 40, 5000, 200_000}[rng.IntN(4)]))
		for i := range p {
			p[i] = byte(rng.Uint32())
		}
		n, err := f.Write(p)
		do(t, err)
		want = append(want, p[:n]...)
	}
	do(t, f.Close())
	g, err := e.Open("/d/state/a")
	do(t, err)
	defer g.Close()
	for range 500 {
		off := rng.IntN(len(want))
		p := make([]byte, rng.IntN(min(len(want)-off, 1+rng.IntN(100_000))+1))
		if _, err := g.ReadAt(p, int64(off)); err != nil || !bytes.Equal(p, want[off:off+len(p)]) {
			t.Fatalf("%d bytes at %d: %v", len(p), off, err)
		}
	}
	if n, err := g.ReadAt(make([]byte, 10), int64(len(want)-3)); n != 3 || err != io.EOF {
		t.Error(n, err)
	}
}

// TestEncryptedReuse checks that no part of a key stream is used twice when a log overwrites another one, and that
// nothing of an unencrypted log remains after the end of the new one.
func TestEncryptedReuse(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/d/state", 0o755))
	old, text := bytes.Repeat([]byte("old "), 100), bytes.Repeat([]byte("new "), 20)
	writeFile(t, m, "/d/state/plain", old)
	e := encryptedOver(t, m, true, seal.Key{1})
	writeFile(t, e, "/d/state/sealed", old)
	before := readFile(t, m, "/d/state/sealed")
	for _, name := range []string{"plain", "sealed"} {
		f, err := e.ReuseForWrite("/d/state/"+name, "/d/state/"+name+"2", vfs.WriteCategoryUnspecified)
		do(t, err)
		_, err = f.Write(text)
		do(t, err, f.Sync(), f.Close())
		if got := readFile(t, e, "/d/state/"+name+"2"); !bytes.HasPrefix(got, text) {
			t.Errorf("%s reads as %q", name, got)
		}
		raw := readFile(t, m, "/d/state/"+name+"2")
		if bytes.Contains(raw, []byte("old old ")) {
			t.Errorf("%s: the old log can be read behind the new one", name)
		}
		if name == "sealed" {
			var same [80]byte
			for i := range same {
				same[i] = before[64+i] ^ raw[64+i] ^ old[i] ^ text[i]
			}
			if same == [80]byte{} {
				t.Error("two texts have the same key stream")
			}
		}
	}
}

// TestEncryptedCrash checks that after a power failure, synced data is intact, and unsynced data is missing or
// incomplete, but differ only where nothing has reached the drive.
func TestEncryptedCrash(t *testing.T) {
	for seed := range uint64(200) {
		m := memfs.New()
		do(t, m.MkdirAll("/d/state", 0o755), vfsx.SyncDir(m, "/"), vfsx.SyncDir(m, "/d"))
		e := encryptedOver(t, m, true, seal.Key{1})
		text := bytes.Repeat([]byte("0123456789abcdef"), 1000)
		writeFile(t, e, "/d/state/synced", text)
		do(t, vfsx.SyncDir(m, "/d/state"))
		f, err := e.Create("/d/state/new", vfs.WriteCategoryUnspecified)
		do(t, err)
		_, err = f.Write(text)
		do(t, err)
		e = encryptedOver(t, m.CrashClone(seed), true, seal.Key{1})
		if got := readFile(t, e, "/d/state/synced"); !bytes.Equal(got, text) {
			t.Fatalf("seed %d: what was synced is lost", seed)
		}
		if _, err := e.Stat("/d/state/new"); errors.Is(err, os.ErrNotExist) {
			continue
		}
		raw := readFile(t, e.FS, "/d/state/new")
		for i, c := range readFile(t, e, "/d/state/new") {
			if raw[vfsx.FileHeaderBytes+i] != 0 && c != text[i] {
				t.Fatalf("seed %d: byte %d is %q", seed, i, c)
			}
		}
	}
}

func TestClearNamesTheUnencryptedFilesThatAreLeft(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/d/state", 0o755))
	writeFile(t, m, "/d/state/1.sst", []byte("a tiny object"))
	writeFile(t, m, "/d/state/2.log", []byte("a tiny object"))
	e := encryptedOver(t, m, true, seal.Key{1})
	for i, want := range []vfsx.Clear{vfsx.ClearTables, vfsx.ClearLogs, vfsx.ClearNone} {
		if want == vfsx.ClearNone {
			do(t, e.Remove("/d/state/2.log"))
		}
		if _, err := e.Rewrite(); err != nil || e.Clear() != want {
			t.Errorf("pass %d: got %q and %v, want %q", i, e.Clear(), err, want)
		}
	}
}

func TestRewriteSkipsOnlyForeignFoldersThatItMayNotRead(t *testing.T) {
	for folder, isForeign := range map[string]bool{"/d/lost+found": true, "/d/state": false} {
		m := memfs.New()
		do(t, m.MkdirAll("/d/state", 0o755), m.MkdirAll("/d/lost+found", 0o700))
		e := encryptedOver(t, m, true, seal.Key{1})
		writeFile(t, e, "/d/state/MANIFEST-1", []byte("a name"))
		m.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpList && strings.HasSuffix(folder, path) {
				return os.ErrPermission
			}
			return nil
		})
		if _, err := e.Rewrite(); (err == nil) != isForeign || (e.Clear() == vfsx.ClearNone) != isForeign {
			t.Errorf("without access to %s: got %q and %v, want a complete pass: %t", folder, e.Clear(), err, isForeign)
		}
	}
}

func TestRewriteEncryptsClosedManifestsOnceThereIsSpace(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/d/state", 0o755))
	writeFile(t, m, "/d/state/MANIFEST-1", []byte("a name"))
	e := encryptedOver(t, m, true, seal.Key{1})
	m.SetCapacity(m.Used() + 1<<20)
	if n, err := e.Rewrite(); n != 0 || err != nil || e.Clear() != vfsx.ClearTables {
		t.Errorf("on a nearly full drive: got %d files, %q and %v, want the manifest to wait", n, e.Clear(), err)
	}
	m.SetCapacity(1 << 30)
	for _, want := range []int{1, 0} {
		if n, err := e.Rewrite(); n != want || err != nil {
			t.Errorf("got %d files and %v, want %d", n, err, want)
		}
	}
	if e.Clear() != vfsx.ClearNone {
		t.Errorf("got %q, want no clear text", e.Clear())
	}
}
