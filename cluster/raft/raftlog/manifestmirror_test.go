package raftlog

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func currentManifest(t *testing.T, fs vfs.FS, dir string) (manifest, mirror string) {
	t.Helper()
	name, err := atomicfs.ReadMarker(fs, dir, "manifest")
	testkit.Must(t, err)
	manifest = fs.PathJoin(dir, name)
	mirror, _ = mirrorOf(fs, manifest)
	return manifest, mirror
}

func TestStoreSurvivesDamageOfItsManifestOrMirror(t *testing.T) {
	const keys = 4
	for _, disableWAL := range []bool{false, true} {
		intact := memfs.New()
		o := EngineOptions{FS: intact, Dir: "store", DisableWAL: disableWAL}
		e, err := OpenEngine(o)
		testkit.Must(t, err)
		for key := range byte(keys) {
			testkit.Must(t, errors.Join(e.DB().Set([]byte{key}, nil, pebble.NoSync), e.DB().Flush()))
		}
		testkit.Must(t, e.Close())
		check := func(what string, damage func(*memfs.Mem) error) {
			fs := intact.KillClone()
			testkit.Must(t, damage(fs))
			checkKeys := func(db *pebble.DB) {
				for key := range byte(keys) {
					_, closer, err := db.Get([]byte{key})
					if err != nil {
						t.Fatalf("with %s, want key %d, got %v", what, key, err)
					}
					testkit.Must(t, closer.Close())
				}
			}
			db, err := pebble.Open(o.Dir, &pebble.Options{FS: RepairedView{fs}, ReadOnly: true, Logger: engineLogger{}})
			if err != nil {
				t.Fatalf("with %s, want to read the store, got %v", what, err)
			}
			checkKeys(db)
			testkit.Must(t, db.Close())
			o.FS = fs
			e, err := OpenEngine(o)
			if err != nil {
				t.Fatalf("with %s, want the store to open, got %v", what, err)
			}
			defer e.Close()
			checkKeys(e.DB())
		}
		manifest, mirror := currentManifest(t, intact, o.Dir)
		check("a damaged manifest and a torn mirror", func(fs *memfs.Mem) error {
			b, err := readFile(fs, mirror)
			return errors.Join(err, vfsx.ReplaceFile(fs, mirror, b[:len(b)-3]), fs.XorByte(manifest, int64(len(b)/2), 1))
		})
		check("the mirror of another store", func(fs *memfs.Mem) error {
			other, err := OpenEngine(EngineOptions{FS: fs, Dir: "other"})
			testkit.Must(t, err)
			return errors.Join(other.DB().Set([]byte("other"), nil, nil), other.Close(), fs.Rename("other/"+fs.PathBase(mirror), mirror))
		})
		for _, path := range []string{manifest, mirror} {
			b, err := readFile(intact, path)
			testkit.Must(t, err)
			check("no "+path, func(fs *memfs.Mem) error { return fs.Remove(path) })
			for at := 0; at < len(b); at += 11 {
				check(fmt.Sprintf("%s changed at %d", path, at), func(fs *memfs.Mem) error { return fs.XorByte(path, int64(at), 1) })
				check(fmt.Sprintf("%s cut at %d", path, at), func(fs *memfs.Mem) error { return vfsx.ReplaceFile(fs, path, b[:at]) })
			}
		}
	}
}

func TestDamagedCopyOfManifestWaitsForTheUnreadableOne(t *testing.T) {
	for damaged := range 2 {
		fs := memfs.New()
		o := EngineOptions{FS: fs, Dir: "store", DisableWAL: true}
		e, err := OpenEngine(o)
		testkit.Must(t, err)
		testkit.Must(t, errors.Join(e.DB().Set([]byte("key"), nil, pebble.NoSync), e.Close()))
		var paths [2]string
		paths[0], paths[1] = currentManifest(t, fs, o.Dir)
		testkit.Must(t, fs.XorByte(paths[damaged], 60, 1))
		fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: paths[1-damaged], Err: syscall.EIO})
		if _, err := OpenEngine(o); !errs.Is(err, errs.DriveFailed) {
			t.Errorf("with damage in %s, got %v, want DriveFailed", paths[damaged], err)
		}
	}
}

func TestIdleLogHasAMirrorAfterEachStart(t *testing.T) {
	fs := memfs.New()
	testkit.Must(t, errors.Join(vfsx.MakeDir(fs, "log"), vfsx.ReplaceFile(fs, "log/temporary.000001.dbtmp", nil))) // from an interrupted first start
	for start := range 3 {
		s := open(t, fs, Options{})
		_, mirror := currentManifest(t, fs, s.e.dir)
		if _, err := fs.Stat(mirror); err != nil {
			t.Errorf("want a mirror after start %d, got %v", start, err)
		}
		closeStore(t, s)
	}
}

// Earlier releases know nothing about mirrors. One that stayed could reveal names after they encrypt the metadata.
func TestPlainPebbleRemovesTheMirror(t *testing.T) {
	fs := memfs.New()
	s := open(t, fs, Options{})
	closeStore(t, s)
	_, mirror := currentManifest(t, fs, s.e.dir)
	db, err := pebble.Open(s.e.dir, &pebble.Options{FS: fs})
	testkit.Must(t, err)
	defer db.Close()
	if _, err := fs.Stat(mirror); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want the mirror to be gone", err)
	}
}
