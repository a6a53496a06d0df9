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
		supported = cachedIn(f, shards[0].at) && vfsx.ReadDirect(f, nil, 0)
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

func TestOnlyTheSecondLongReadFillsThePageCache(t *testing.T) {
	tier.CI(t)
	d, shards := coldDrive(t)
	if !declines(d, len(shards)) {
		t.Fatal("the first read was not declined")
	}
	got, marked := make([]byte, firstReadShard-2), storage.WithoutCache(storage.WithReadAhead(ctx, 3))
	for stripe := range shards {
		id, read := shardID(1, 1, stripe), d.ReadAt
		if stripe%2 == 1 {
			read = d.ReadUnverified
		}
		if err := read(marked, id, 0, got); err != nil || !bytes.HasPrefix(payload(id, firstReadShard), got) {
			t.Fatalf("stripe %d: %v, or wrong bytes", stripe, err)
		}
	}
	if slices.ContainsFunc(shards, func(s locatedShard) bool { return d.cached(s.at) }) {
		t.Error("the first read filled the page cache")
	}
	if declines(d, len(shards)) || !d.cached(shards[0].at) {
		t.Error("the second read did not fill the page cache")
	}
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
	id, got := shardID(1, 1, 1), make([]byte, firstReadShard)
	if err := d.ReadAt(storage.WithoutCache(ctx), id, 0, got); err != nil || !bytes.Equal(got, payload(id, firstReadShard)) {
		t.Errorf("a read without the cache returned %v, or wrong bytes", err)
	}
}

func TestReadWithoutTheCacheReportsDamage(t *testing.T) {
	tier.CI(t)
	d, shards := coldDrive(t)
	f, err := os.OpenFile(d.extentPath(shards[0].at.extent), os.O_RDWR, 0)
	testkit.Must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), shards[0].at.payloadOff())
	testkit.Must(t, err)
	testkit.Must(t, f.Truncate(shards[3].at.payloadOff()+firstReadShard-1))
	for _, stripe := range []int{0, 3} {
		wantKind(t, d.ReadAt(storage.WithoutCache(ctx), shardID(1, 1, stripe), 0, make([]byte, firstReadShard)), errs.Corrupt)
	}
}
