package overview

import (
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/repair"
)

func TestStuckText(t *testing.T) {
	names := func(id storage.BucketID) string { return map[storage.BucketID]string{1: "photos"}[id] }
	since := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	var all StuckReport
	all.Add(nil)
	if s := all.text(names); s != "" {
		t.Error(s)
	}
	all.Add(&StuckReport{1, "chunk 17", since.Add(time.Hour), "later"})
	object := repair.Row{ID: repair.RowID{Bucket: 1, Key: "a key"}} // text parses its description
	all.Add(&StuckReport{2, object.String(), since, "drive /mnt/disk1 is down"})
	want := `3 repairs are failing. The oldest, of photos/"a key", has been failing since 2026-03-04 05:06 UTC: drive /mnt/disk1 is down`
	if got := all.text(names); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
