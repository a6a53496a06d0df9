package drive

import (
	"fmt"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
)

// TestReleasedNotCleared checks that released shards do not count as damage while their frames are still in the
// extents, and do not reappear when the index is rebuilt, even if a compaction has removed the extent with the release
// frame.
func TestReleasedNotCleared(t *testing.T) {
	m := newMem(t)
	cfg := small(m)
	cfg.CleanAfter = time.Hour
	d := told(t, cfg)
	for i := range uint64(25) { // more than one extent
		testkit.Must(t, put(d, shardID(1, i, 0), 3000))
	}
	testkit.Must(t, d.Release(ctx, 1, 1, []storage.ChunkID{shardID(1, 1, 0).Chunk, shardID(1, 2, 0).Chunk}))
	all := d.extents.all()
	teller := all[len(all)-1].number
	testkit.Must(t, d.CrossCheck(ctx, func(m Mismatch) error { return fmt.Errorf("%+v", m) }))
	testkit.Must(t, put(d, shardID(1, 2, 0), 3000))
	for i := range uint64(40) {
		testkit.Must(t, put(d, shardID(2, i, 0), 3000))
		testkit.Must(t, remove(d, shardID(2, i, 0)))
	}
	eventually(t, "the extent with the release is compacted", func() bool { return d.extents.get(teller) == nil })
	for range 2 {
		_, err := read(d, shardID(1, 1, 0), 0, 1)
		wantKind(t, err, errs.NotFound)
		holds(t, d, shardID(1, 2, 0), 3000)
		testkit.Must(t, d.Close())
		testkit.Must(t, m.RemoveAll(testDir+"/index"))
		d = told(t, cfg)
	}
}
