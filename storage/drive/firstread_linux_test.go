package drive

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const firstReadShard = 300_001

// coldDrive returns a drive on real files with a long run that is not cached.
func coldDrive(t *testing.T) (*Drive, []locatedShard) {
	t.Helper()
	testkit.NeedDirectReads(t)
	testkit.NeedCacheControl(t)
	d, _ := heldDrive(t)
	putStripes(t, d, firstReadStripes, firstReadShard)
	holds(t, d, shardID(1, 1, 0), firstReadShard)
	shards := d.locateShards(shardID(1, 1, 0), firstReadStripes)
	supported := false
	d.withExtent(shards[0].at.extent, func(f vfsx.File) {
		supported = cachedIn(f, shards[0].at) && vfsx.ReadDirect(f)
		f.Forget(0, 1<<30)
	})
	if !supported || d.cached(shards[0].at) {
		t.Fatal("the drive does not use the direct reads of the system, or is wrong about what is cached")
	}
	return d, shards
}

// declines reports whether the drive treats a run of count shards as a first read.
func declines(d *Drive, count int) bool {
	err := d.ReadCachedRun(shardID(1, 1, 0), count, false)(make([]byte, firstReadShard), time.Minute)
	return errs.Is(err, errs.Closed) && errors.Is(err, storage.ErrFirstRead)
}

// readBatch reads the first n bytes of all shards of the run, and checks those for which it gets no error.
func readBatch(t *testing.T, d *Drive, n int, unverified bool) []error {
	t.Helper()
	bufs := make([][]byte, firstReadStripes)
	for i := range bufs {
		bufs[i] = make([]byte, n)
	}
	failures := d.ReadBatch(ctx, shardID(1, 1, 0), bufs, unverified)
	for stripe, got := range bufs {
		if failures[stripe] == nil && !bytes.HasPrefix(payload(shardID(1, 1, stripe), firstReadShard), got) {
			t.Errorf("stripe %d has wrong bytes", stripe)
		}
	}
	return failures
}

func TestOnlyEveryThirdMissOfALongRunFillsThePageCache(t *testing.T) {
	tier.CI(t)
	d, shards := coldDrive(t)
	for range 2 {
		for miss := 1; miss < 3; miss++ {
			if !declines(d, len(shards)) {
				t.Fatalf("miss %d was not declined", miss)
			}
			testkit.Must(t, errors.Join(readBatch(t, d, firstReadShard, false)...))
			testkit.Must(t, errors.Join(readBatch(t, d, firstReadShard-2, true)...))
			if slices.ContainsFunc(shards, func(s locatedShard) bool { return d.cached(s.at) }) {
				t.Fatalf("miss %d filled the page cache", miss)
			}
		}
		if declines(d, len(shards)) || !d.cached(shards[0].at) {
			t.Fatal("the third miss did not fill the page cache")
		}
		for range 3 {
			if declines(d, len(shards)) {
				t.Fatal("a cached run was declined")
			}
		}
		evict(d, shards)
	}
}

// evict removes shards from the page cache. It repeats that while read-ahead is in progress, whose pages would stay.
func evict(d *Drive, shards []locatedShard) {
	for d.prefetches.Load() > 0 || slices.ContainsFunc(shards, func(s locatedShard) bool { return d.cached(s.at) }) {
		d.withExtent(shards[0].at.extent, func(f vfsx.File) { f.Forget(0, 1<<30) })
	}
}

func TestBatchReadsCachedAndPartialShardsAndThoseOfSeveralExtents(t *testing.T) {
	tier.CI(t)
	d, _ := coldDrive(t)
	holds(t, d, shardID(1, 1, 1), firstReadShard)
	testkit.Must(t, errors.Join(readBatch(t, d, firstReadShard, false)...))
	testkit.Must(t, errors.Join(readBatch(t, d, firstReadShard-2, false)...))
	for _, err := range readBatch(t, d, firstReadShard+1, true) {
		wantKind(t, err, errs.InvalidArgument)
	}

	dir := t.TempDir()
	testkit.Must(t, Format(vfsx.OS(), dir, Identity{StoreID: "s", DriveID: storage.DriveID{1}}))
	d = told(t, Config{FS: vfsx.OS(), Dir: dir, ExtentBytes: 3 * firstReadShard})
	putStripes(t, d, firstReadStripes-1, firstReadShard)
	if shards := d.locateShards(shardID(1, 1, 0), 3); shards[0].at.extent == shards[2].at.extent {
		t.Fatal("the shards are in one extent")
	}
	failures := readBatch(t, d, firstReadShard, true)
	testkit.Must(t, errors.Join(failures[:3]...))
	wantKind(t, failures[3], errs.NotFound)
}

func TestShortAndCachedRunsUseThePageCache(t *testing.T) {
	tier.CI(t)
	d, shards := coldDrive(t)
	if declines(d, len(shards)-1) {
		t.Error("a short run was declined")
	}
	if declines(d, len(shards)) {
		t.Error("a cached run was declined")
	}
}

func TestRunsUseThePageCacheIfTheFileSystemHasNoDirectReads(t *testing.T) {
	d := told(t, Config{FS: newMem(t), Dir: testDir})
	putStripes(t, d, firstReadStripes, firstReadShard)
	if declines(d, firstReadStripes) {
		t.Error("the run was declined")
	}
	testkit.Must(t, errors.Join(readBatch(t, d, firstReadShard, false)...))
}

func TestReadWithoutTheCacheReportsDamage(t *testing.T) {
	tier.CI(t)
	d, shards := coldDrive(t)
	f, err := os.OpenFile(d.extentPath(shards[0].at.extent), os.O_RDWR, 0)
	testkit.Must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), shards[0].at.payloadOff())
	testkit.Must(t, err)
	testkit.Must(t, f.Sync())
	evict(d, shards)
	failures := readBatch(t, d, firstReadShard, false)
	wantKind(t, failures[0], errs.Corrupt)
	testkit.Must(t, errors.Join(failures[1:]...))

	testkit.Must(t, f.Truncate(shards[3].at.payloadOff()+firstReadShard-1))
	testkit.Must(t, f.Sync())
	evict(d, shards)
	failures = readBatch(t, d, firstReadShard, false)
	wantKind(t, failures[0], errs.Corrupt)
	wantKind(t, failures[3], errs.Corrupt)
	testkit.Must(t, errors.Join(failures[1:3]...))
}
