package drive

import (
	"bytes"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// prefetching is a file system that passes the read-ahead of its extents to a function.
type prefetching struct {
	vfsx.FS
	prefetch func(bytes int64)
}

type prefetchingFile struct {
	vfsx.File
	prefetch func(bytes int64)
}

func (fs prefetching) CreateFile(name string) (vfsx.File, error) {
	f, err := fs.FS.CreateFile(name)
	if err != nil {
		return nil, err
	}
	return prefetchingFile{f, fs.prefetch}, nil
}

func (f prefetchingFile) Prefetch(_, n int64) error {
	f.prefetch(n)
	return nil
}

func putStripes(t *testing.T, d *Drive, stripes, n int) {
	t.Helper()
	for stripe := range stripes {
		testkit.Must(t, put(d, shardID(1, 1, stripe), n))
	}
}

func TestSSDLoadsOnlyAFewAnnouncedShards(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var loaded atomic.Int64
		d := told(t, Config{FS: prefetching{newMem(t), func(n int64) { loaded.Add(n) }}, Dir: testDir})
		putStripes(t, d, 20, 1000)
		for announced, want := range map[int]int64{0: 0, 3: 3, 19: storage.PrefetchStripes} {
			testkit.Must(t, d.ReadAt(storage.WithReadAhead(ctx, announced), shardID(1, 1, 0), 0, make([]byte, 1000)))
			synctest.Wait()
			if got := loaded.Swap(0); got != want*1000 {
				t.Errorf("%d announced shards loaded %d bytes, want %d shards", announced, got, want)
			}
		}
		d.ReadCachedRun(shardID(1, 1, 0), 20, false)
		if synctest.Wait(); loaded.Load() != storage.PrefetchStripes*1000 {
			t.Errorf("a run loaded %d bytes before its first read, want %d shards", loaded.Load(), storage.PrefetchStripes)
		}
	})
}

func TestHangingReadAheadOfAnSSDIsBoundedAndBlocksNoRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var hanging atomic.Int32
		hang := make(chan struct{})
		defer close(hang)
		d := told(t, Config{FS: prefetching{newMem(t), func(int64) { hanging.Add(1); <-hang }}, Dir: testDir})
		putStripes(t, d, 2, 1000)
		for range 2 * prefetchesMax {
			testkit.Must(t, d.ReadAt(storage.WithReadAhead(ctx, 1), shardID(1, 1, 0), 0, make([]byte, 1000)))
			synctest.Wait()
		}
		if hanging.Load() != prefetchesMax {
			t.Errorf("%d calls hang, want %d", hanging.Load(), prefetchesMax)
		}
	})
}

// heldDrive opens a drive on real files, in the same way as a server.
func heldDrive(t *testing.T) (*Drive, vfsx.FS) {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, Format(vfsx.OS(), dir, Identity{StoreID: "s", DriveID: storage.DriveID{1}}))
	fs, err := vfsx.Hold(vfsx.OS(), dir)
	testkit.Must(t, err)
	t.Cleanup(func() { vfsx.Release(fs) })
	return told(t, Config{FS: fs, Dir: dir}), fs
}

func TestRunContinuesWithShardsThatAreNotCached(t *testing.T) {
	tier.CI(t)
	testkit.NeedReadsWithoutWaiting(t)
	const stripes, n = 3, 40_000
	d, _ := heldDrive(t)
	putStripes(t, d, stripes, n)
	holds(t, d, shardID(1, 1, 0), n)
	got, shards := make([]byte, n), d.locateShards(shardID(1, 1, 0), stripes)
	if !d.readCached(shards[0], got, true) {
		t.Fatal("a shard that is cached was not read from the cache")
	}
	run := &cachedRun{drive: d, shards: shards, taken: 1} // without the read-ahead of its beginning
	for stripe := range stripes {
		d.withExtent(shards[stripe].at.extent, func(f vfsx.File) { f.Forget(0, 1<<30) })
		if err := run.next(got, time.Minute); err != nil || !bytes.Equal(got, payload(shardID(1, 1, stripe), n)) {
			t.Fatalf("stripe %d: %v, or wrong bytes", stripe, err)
		}
	}
}

// The number of a descriptor that was closed soon means another file, which must never be sent.
func TestOpenRunKeepsItsFilesAfterTheDriveIsReleased(t *testing.T) {
	tier.CI(t)
	const n = 1000
	d, fs := heldDrive(t)
	putStripes(t, d, 3, n)
	if places, _ := d.OpenRun(shardID(1, 1, 1), 3, n); places != nil {
		t.Error("a run with a missing shard was opened")
	}
	if places, _ := d.OpenRun(shardID(1, 1, 1), 2, n+1); places != nil {
		t.Error("a run with the bytes after its shards was opened")
	}
	places, release := d.OpenRun(shardID(1, 1, 1), 2, n)
	if len(places) != 2 {
		t.Fatalf("%d places, want 2", len(places))
	}
	defer release()
	testkit.Must(t, d.Close())
	vfsx.Release(fs)
	for i, place := range places {
		got, err := io.ReadAll(io.NewSectionReader(place.File, place.Off, n))
		if err != nil || !bytes.Equal(got, payload(shardID(1, 1, 1+i), n)) {
			t.Errorf("place %d: %v, or wrong bytes", i, err)
		}
	}
}
