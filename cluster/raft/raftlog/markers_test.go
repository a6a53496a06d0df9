package raftlog

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// withoutMarkers returns a closed store with three entries and several manifests.
func withoutMarkers(t *testing.T) (fs *memfs.Mem, dir string) {
	fs = memfs.New()
	for index := uint64(1); index <= 3; index++ {
		s := open(t, fs, Options{})
		store(t, view(t, s, "a"), index, index, 1)
		dir = s.e.dir
		closeStore(t, s)
	}
	names, err := fs.List(dir)
	testkit.Must(t, err)
	for _, name := range names {
		if isMarker(name) {
			testkit.Must(t, fs.Remove(fs.PathJoin(dir, name)))
		}
	}
	return fs, dir
}

func TestStoreWithoutMarkersOpensWithAllEntries(t *testing.T) {
	fs, dir := withoutMarkers(t)
	db, err := pebble.Open(dir, &pebble.Options{FS: RepairedView{fs}, ReadOnly: true})
	testkit.Must(t, err)
	testkit.Must(t, db.Close())
	s := open(t, fs, Options{})
	defer closeStore(t, s)
	v := view(t, s, "a")
	for index := uint64(1); index <= 3; index++ {
		if err := v.GetLog(index, new(raft.Log)); err != nil {
			t.Errorf("want entry %d, got %v", index, err)
		}
	}
}

func TestNoMarkerIsCreatedForAnIncompleteManifest(t *testing.T) {
	for _, name := range []string{"MANIFEST-000999", "temporary.000999.dbtmp"} {
		fs, dir := withoutMarkers(t)
		testkit.Must(t, vfsx.ReplaceFile(fs, fs.PathJoin(dir, name), nil))
		_, err := Open(Options{FS: fs, Dir: dir})
		if left, _ := fs.List(dir); !errs.Is(err, errs.Corrupt) || !slices.ContainsFunc(left, isTable) {
			t.Errorf("with an empty %s, the start returns %v and leaves %v, want Corrupt and the tables", name, err, left)
		}
	}
}
