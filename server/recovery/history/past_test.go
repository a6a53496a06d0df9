package history_test

import (
	"slices"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

func TestFolderIsListedAsItWas(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.put("old", append(numberedKeys("d/big/", 450), "d/a", "d/b", "d/big0", "d/gone/x", "d/z/y/x", "e")...)
		f.must(f.Delete(f.ctx, "d/gone/x"))
		at := f.moment().At
		f.put("bad", "d/a", "d/new", "d/later/x")
		f.must(f.Delete(f.ctx, "d/b"))
		for limit := range 4 {
			var got []string
			for q, more := (status.PastQuery{Bucket: f.Name, Prefix: "d/", At: at, Limit: limit}), true; more; more = q.After != "" {
				page, err := f.Core.Restores.List(f.ctx, q)
				f.must(err)
				got, q.After = append(got, page.Folders...), page.Next
				for _, o := range page.Objects {
					got = append(got, o.Key+" "+o.Now)
				}
			}
			slices.Sort(got)
			if want := []string{"d/a overwritten", "d/b deleted", "d/big/", "d/big0 unchanged", "d/z/"}; !slices.Equal(got, want) {
				t.Errorf("with limit %d, the folder has %q, want %q", limit, got, want)
			}
		}
	})
}

func TestChangesShowTheMomentBeforeTheDamage(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		q, keys := status.ChangesQuery{Bucket: f.Name, Since: f.moment().At, Step: time.Second}, numberedKeys("k", 40)
		f.put("old", keys...)
		f.put("edit", keys[0])
		good, _ := f.contents(), f.moment()
		f.put("bad", keys[1]) // the damage begins slowly
		time.Sleep(time.Second)
		f.put("bad", keys[2:22]...)
		f.moment()
		for _, key := range keys {
			f.must(f.Delete(f.ctx, key))
		}
		changes, err := f.Core.Restores.Changes(f.ctx, q, nil)
		f.must(err)
		var got [][4]int64
		for _, in := range changes.Intervals {
			if counts := [4]int64{in.Created, in.Overwritten, in.Deleted, in.VersionsDeleted}; counts != [4]int64{} {
				got = append(got, counts)
			}
		}
		if want := [][4]int64{{40, 1}, {0, 1}, {0, 20}, {0, 0, 40}}; !slices.Equal(got, want) {
			t.Errorf("created, overwritten, deleted and versions deleted are %v, want %v", got, want)
		}
		f.restore(status.RestoreRequest{Bucket: f.Name, At: changes.Suggested})
		f.wantContents(good)

		for _, bad := range []status.ChangesQuery{
			{}, {Since: q.Since.Add(time.Hour)}, {Since: q.Since, Step: -time.Second}, {Since: q.Since.Add(-time.Hour), Step: time.Second},
		} {
			bad.Bucket = f.Name
			if _, err := f.Core.Restores.Changes(f.ctx, bad, nil); !errs.Is(err, errs.InvalidArgument) {
				t.Errorf("%+v: got %v, want InvalidArgument", bad, err)
			}
		}
	})
}
