package raftlog

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"cairn/storage/vfsx"
	"cairn/test/testkit"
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
		intact := vfsx.NewMem()
		o := EngineOptions{FS: intact, Dir: "store", DisableWAL: disableWAL}
		e, err := OpenEngine(o)
		testkit.Must(t, err)
		for key := range byte(keys) {
			testkit.Must(t, errors.Join(e.DB().Set([]byte{key}, nil, pebble.NoSync), e.DB().Flush()))
		}
		testkit.Must(t, e.Close())
		check := func(what string, damage func(*vfsx.Mem) error) {
			fs := intact.KillClone()
			testkit.Must(t, damage(fs))
			o.FS = fs
			e, err := OpenEngine(o)
			if err != nil {
				t.Fatalf("with %s, want the store to open, got %v", what, err)
			}
			defer e.Close()
			for key := range byte(keys) {
				_, closer, err := e.DB().Get([]byte{key})
				if err != nil {
					t.Fatalf("with %s, want key %d, got %v", what, key, err)
				}
				testkit.Must(t, closer.Close())
			}
		}
		manifest, mirror := currentManifest(t, intact, o.Dir)
		for _, path := range []string{manifest, mirror} {
			b, err := readFile(intact, path)
			testkit.Must(t, err)
			check("no "+path, func(fs *vfsx.Mem) error { return fs.Remove(path) })
			for at := 0; at < len(b); at += 11 {
				check(fmt.Sprintf("%s changed at %d", path, at), func(fs *vfsx.Mem) error { return fs.XorByte(path, int64(at), 1) })
				check(fmt.Sprintf("%s cut at %d", path, at), func(fs *vfsx.Mem) error { return vfsx.ReplaceFile(fs, path, b[:at]) })
			}
		}
	}
}

func TestIdleLogHasAMirrorAfterEachStart(t *testing.T) {
	fs := vfsx.NewMem()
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
	fs := vfsx.NewMem()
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
