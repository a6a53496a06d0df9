package vfsx_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// twoDrives returns a file system with two drives in use.
func twoDrives(t *testing.T, m *memfs.Mem, seals ...seal.Key) (*vfsx.Encrypted, error) {
	t.Helper()
	e, err := vfsx.NewEncrypted(m, vfsx.EncryptedConfig{
		Dirs: []vfsx.EncryptedDir{{Path: "/a", DirPrefixes: []string{"state"}, Aside: "replaced-", Drive: true},
			{Path: "/b", DirPrefixes: []string{"state"}, Drive: true}}, Write: true,
		Seals: func() ([]seal.Key, error) { return seals, nil },
	})
	return e, err
}

// TestDriveThatHangs checks that other drives can write files and rotate their keys while one drive hangs.
func TestDriveThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := memfs.New()
		do(t, m.MkdirAll("/a/state", 0o755), m.MkdirAll("/b/state", 0o755))
		e, err := twoDrives(t, m, seal.Key{1})
		do(t, err)
		hold(t, e, "/a")
		hold(t, e, "/b")
		writeFile(t, e, "/a/state/old.sst", []byte("old"))
		writeFile(t, e, "/b/state/old.sst", []byte("old"))
		remove := m.Inject(memfs.Fault{Path: "/a/", Delay: time.Hour})
		go func() { _ = e.Remove("/a/state/old.sst") }()
		go func() { _, _ = e.Create("/a/state/new", vfs.WriteCategoryUnspecified) }()
		time.Sleep(time.Second)
		began := time.Now()
		writeFile(t, e, "/b/state/new.sst", []byte("new"))
		do(t, e.Remove("/b/state/old.sst"))
		if d := time.Since(began); d != 0 {
			t.Errorf("drive b waits %v for drive a", d)
		}
		if err := e.Rotate(); err == nil || !strings.Contains(err.Error(), "/a does not respond") || strings.Contains(err.Error(), "/b") {
			t.Errorf("the keys of a drive that hangs were rotated: %v", err)
		}
		for range 2 {
			began = time.Now()
			if _, err := e.Rewrite(); err != nil || time.Since(began) > vfsx.HangPatience {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		}
		if _, kind, _ := firstBytesOf(t, m, "/b/state/new.sst", e); kind != e.CurrentKeyID(1) {
			t.Error("the file of drive b still has its old key")
		}
		remove()
		time.Sleep(3 * time.Hour)
	})
}

// firstBytesOf returns the ID of the key of an encrypted file.
func firstBytesOf(t *testing.T, m *memfs.Mem, name string, e *vfsx.Encrypted) (vfs.File, vfsx.FileKeyID, error) {
	t.Helper()
	f, err := m.Open(name)
	do(t, err)
	defer f.Close()
	id, encrypted, err := e.KeyIDOf(f, name)
	do(t, err)
	if !encrypted {
		t.Fatalf("%s is not encrypted", name)
	}
	return nil, id, nil
}

// TestOneDriveIsSealed checks that a drive whose keys cannot be decrypted does not affect the others, and that nothing
// on it changes until its keys can be decrypted.
func TestOneDriveIsSealed(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/a/state", 0o755), m.MkdirAll("/b/state", 0o755))
	e, err := twoDrives(t, m, seal.Key{1})
	do(t, err)
	a, err := e.Lock("/a/lock")
	do(t, err)
	writeFile(t, e, "/a/state/x", []byte("text of a"))
	do(t, a.Close())
	was := readFile(t, m, "/a/"+vfsx.FileKeysName)
	if _, err := twoDrives(t, m, seal.Key{2}); err == nil || !strings.Contains(err.Error(), "no seal key") {
		t.Fatal("no drive can be read:", err)
	}
	do(t, m.Rename("/a", "/away"))
	e, err = twoDrives(t, m, seal.Key{2})
	do(t, err)
	hold(t, e, "/b")
	writeFile(t, e, "/b/state/x", []byte("text of b"))
	do(t, m.Rename("/away", "/a"))
	for range 2 {
		if _, err := e.Lock("/a/lock"); err == nil || !strings.Contains(err.Error(), "no seal key") {
			t.Fatal("the drive is taken as if it could be read:", err)
		}
		if _, err := e.Create("/a/state/y", vfs.WriteCategoryUnspecified); err == nil {
			t.Fatal("a file was written there")
		}
		if _, err := e.Rewrite(); err != nil {
			t.Fatal(err)
		}
		if got := readFile(t, m, "/a/"+vfsx.FileKeysName); string(got) != string(was) {
			t.Fatal("the keys were overwritten")
		}
		e, err = twoDrives(t, m, seal.Key{2})
		do(t, err)
	}
	e, err = twoDrives(t, m, seal.Key{2}, seal.Key{1})
	do(t, err)
	hold(t, e, "/a")
	e, err = twoDrives(t, m, seal.Key{2}) // this key encrypts its keys now
	do(t, err)
	if got := readFile(t, e, "/a/state/x"); string(got) != "text of a" {
		t.Errorf("%q", got)
	}
	defer m.Inject(memfs.Fault{Path: "/a", Err: syscall.EIO})()
	_, err = twoDrives(t, m, seal.Key{2})
	do(t, err)
}

// TestKeyFileIsDeleted checks that the keys are written again with the next file, including the key used until then. A
// directory without metadata gets no keys.
func TestKeyFileIsDeleted(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/a/state", 0o755), m.MkdirAll("/b", 0o755))
	e, err := twoDrives(t, m, seal.Key{1})
	do(t, err)
	hold(t, e, "/a")
	hold(t, e, "/b")
	writeFile(t, e, "/a/state/x", []byte("text"))
	do(t, m.Remove("/a/"+vfsx.FileKeysName))
	writeFile(t, e, "/a/state/y", []byte("text"))
	do(t, e.Rotate())
	if _, err := e.Rewrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Stat("/b/" + vfsx.FileKeysName); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an empty directory does not look empty any more: %v", err)
	}
	e, err = twoDrives(t, m, seal.Key{1})
	do(t, err)
	readFile(t, e, "/a/state/x")
	readFile(t, e, "/a/state/y")
}

// TestManyRotations checks that the key file never exceeds the size that earlier versions can read, and that rotations
// are possible again after old files were encrypted with the newest key.
func TestManyRotations(t *testing.T) {
	m := memfs.New()
	do(t, m.MkdirAll("/a/state", 0o755))
	e, err := twoDrives(t, m, seal.Key{1})
	do(t, err)
	hold(t, e, "/a")
	for n := 0; ; n++ {
		writeFile(t, e, "/a/state/x.sst", []byte("text"))
		if err = e.Rotate(); err != nil {
			break
		}
		if n > 1000 {
			t.Fatal("there is no limit")
		}
	}
	if fi, err := m.Stat("/a/" + vfsx.FileKeysName); err != nil || fi.Size() >= 64<<10 {
		t.Fatal(fi.Size(), err)
	}
	for range 2 {
		_, err := e.Rewrite()
		do(t, err)
	}
	do(t, e.Rotate())
	readFile(t, e, "/a/state/x.sst")
}

// TestKeysAreNotForgottenTooEarly checks that files that are renamed or created during a pass over their drive keep
// their keys.
func TestKeysAreNotForgottenTooEarly(t *testing.T) {
	for _, what := range []string{"moved", "begun", "put aside"} {
		t.Run(what, func(t *testing.T) {
			m := memfs.New()
			do(t, m.MkdirAll("/a/state/1", 0o755), m.MkdirAll("/a/state/2", 0o755), m.MkdirAll("/a/replaced-1/state", 0o755))
			e, err := twoDrives(t, m, seal.Key{1})
			do(t, err)
			hold(t, e, "/a")
			names := []string{"/a/state/1/x", "/a/state/2/x"}
			writeFile(t, e, names[0], []byte("text"))
			look := func() {
				do(t, e.Rotate())
				_, err := e.Rewrite()
				do(t, err)
			}
			switch what {
			case "moved": // from a directory that was not checked yet to one that was
				first := ""
				m.SetHook(func(op memfs.Op, path string) error {
					dir, name, ok := strings.Cut(path, "/state/")
					switch {
					case op != memfs.OpList || !ok:
					case first == "":
						first = path
						if names[0] == path+"/x" {
							slices.Reverse(names)
							return m.Rename(names[1], names[0])
						}
					case path != first:
						m.SetHook(nil)
						return e.Rename(dir+"/state/"+name+"/x", first+"/x")
					}
					return nil
				})
			case "begun":
				m.SetHook(func(op memfs.Op, path string) error {
					if op == memfs.OpCreate && path == names[1] {
						m.SetHook(nil)
						done := make(chan struct{})
						go func() { look(); close(done) }()
						<-done
					}
					return nil
				})
				do(t, e.Remove(names[0])) // no other file needs the key
				writeFile(t, e, names[1], []byte("text"))
			case "put aside":
				do(t, e.Rename(names[0], "/a/replaced-1/state/x"))
			}
			look()
			look()
			m.SetHook(nil)
			if what == "put aside" {
				do(t, e.Rename("/a/replaced-1/state/x", names[0]))
			}
			e, err = twoDrives(t, m, seal.Key{1})
			do(t, err)
			found := 0
			for _, name := range names {
				if _, err := m.Stat(name); err == nil {
					readFile(t, e, name)
					found++
				}
			}
			if found == 0 {
				t.Error("no file is left")
			}
		})
	}
}

// TestKeysAndPowerCuts checks that all files that remain or reappear after a power failure can be read, although only
// the necessary data was synced.
func TestKeysAndPowerCuts(t *testing.T) {
	begin := func(t *testing.T, m *memfs.Mem) *vfsx.Encrypted {
		t.Helper()
		e, err := twoDrives(t, m, seal.Key{1})
		do(t, err)
		hold(t, e, "/a")
		return e
	}
	for what, run := range map[string]func(*testing.T, *memfs.Mem, *vfsx.Encrypted) *memfs.Mem{
		"killed before a new key was durable": func(t *testing.T, m *memfs.Mem, e *vfsx.Encrypted) *memfs.Mem {
			var killed *memfs.Mem
			m.SetHook(func(op memfs.Op, path string) error {
				if op == memfs.OpSyncDir && path == "/a" {
					killed = m.KillClone()
				}
				return nil
			})
			do(t, e.Rotate())
			writeFile(t, begin(t, killed), "/a/state/new.sst", []byte("new"))
			do(t, vfsx.SyncDir(killed, "/a/state"))
			return killed
		},
		"a removed file comes back": func(t *testing.T, m *memfs.Mem, e *vfsx.Encrypted) *memfs.Mem {
			do(t, e.Remove("/a/state/old.log"), e.Rotate())
			_, err := e.Rewrite()
			do(t, err)
			return m
		},
		"a log was begun again": func(t *testing.T, m *memfs.Mem, e *vfsx.Encrypted) *memfs.Mem {
			do(t, e.Rotate())
			f, err := e.ReuseForWrite("/a/state/old.log", "/a/state/new.log", vfs.WriteCategoryUnspecified)
			do(t, err, f.Close())
			_, err = e.Rewrite()
			do(t, err)
			return m
		},
	} {
		t.Run(what, func(t *testing.T) {
			m := memfs.New()
			do(t, m.MkdirAll("/a/state", 0o755), vfsx.SyncDir(m, "/"), vfsx.SyncDir(m, "/a"))
			e := begin(t, m)
			writeFile(t, e, "/a/state/old.log", []byte("old"))
			do(t, vfsx.SyncDir(m, "/a/state"))
			m = run(t, m, e)
			m.SetHook(nil)
			for n := range uint64(40) {
				left := m.CrashClone(n)
				e, err := twoDrives(t, left, seal.Key{1})
				do(t, err)
				names, err := left.List("/a/state")
				do(t, err)
				for _, name := range names {
					readFile(t, e, "/a/state/"+name)
				}
			}
		})
	}
}
