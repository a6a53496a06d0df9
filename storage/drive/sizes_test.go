package drive

import (
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
)

// TestSizesWhileWritten checks that changes during the count are counted exactly once.
func TestSizesWhileWritten(t *testing.T) {
	d := told(t, small(newMem(t)))
	for i := range uint64(20) {
		testkit.Must(t, put(d, shardID(1, i, 0), 100))
	}
	k := d.keeper
	testkit.Must(t, k.job(func() error { // the first step, interrupted as after many rows
		k.counting = counting{snapshot: d.index.db.NewSnapshot(), next: []byte{rowShard}, byPG: map[storage.PGID]int64{}}
		d.sizes.mu.byPG, d.sizes.mu.sums = map[storage.PGID]int64{}, storage.ListSumTable{}
		return nil
	}))
	for i := range uint64(10) {
		testkit.Must(t, put(d, shardID(2, i, 0), 100))
		testkit.Must(t, remove(d, shardID(1, i, 0)))
	}
	sizes, err := counted(d)
	testkit.Must(t, err)
	if len(sizes) != 2 || sizes[1] != sizes[2] || sizes[1] < 1000 {
		t.Fatalf("two groups with ten shards each: %v", sizes)
	}
	testkit.Must(t, audit(d))
	for i := range uint64(10) {
		testkit.Must(t, remove(d, shardID(2, i, 0)))
	}
	if sizes, err = d.Sizes(ctx); err != nil || len(sizes) != 1 {
		t.Fatalf("one group is left: %v, %v", sizes, err)
	}
	testkit.Must(t, d.Close())
	_, err = d.Sizes(ctx)
	wantKind(t, err, errs.Closed)
}

func TestListSumsFailWithoutAnExtent(t *testing.T) {
	d := told(t, small(newMem(t)))
	testkit.Must(t, put(d, shardID(1, 1, 0), 100))
	_, err := counted(d)
	testkit.Must(t, err)
	testkit.Must(t, d.fs.Remove(d.extentPath(d.end0().number)))
	_, err = d.ListSums(ctx, 1, 0)
	wantKind(t, err, errs.Corrupt)
}
