package overview

import (
	"strings"
	"testing"
	"time"

	"cairn/storage"
)

func TestStuckText(t *testing.T) {
	names := func(id storage.BucketID) string { return map[storage.BucketID]string{1: "photos"}[id] }
	since := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	var all StuckReport
	all.Add(nil)
	if s := all.text(names); s != "" {
		t.Error(s)
	}
	all.Add(&StuckReport{Count: 1, What: `bucket 1 key "b" part 7`, Since: since.Add(time.Hour), Why: "later"})
	if got := all.text(names); !strings.Contains(got, `of bucket 1 key "b" part 7 has`) {
		t.Errorf("got %q, want the words of a node that names no object as they are", got)
	}
	all.Add(&StuckReport{Count: 2, What: "version 3", Since: since, Why: "drive /mnt/disk1 is down", Bucket: 1, Key: []byte("a key")})
	want := `3 repairs are failing. The oldest, of photos/"a key", has been failing since 2026-03-04 05:06 UTC: drive /mnt/disk1 is down`
	if got := all.text(names); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
