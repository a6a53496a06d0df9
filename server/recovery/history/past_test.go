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

func TestDeletedObjectsOfHistoryAreListedWithATimeThatRestoresThem(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", append(numberedKeys("d/kept/", 250), "d/a", "d/b", "d/gone/x", "d/gone/y", "d/overwritten", "e")...)
		f.moment()
		f.put("newer", "d/a", "d/overwritten")
		good := f.contents()
		for _, key := range []string{"d/a", "d/b", "d/gone/x", "d/gone/y", "e"} {
			f.moment()
			f.must(f.Delete(f.ctx, key))
		}
		list := func(q status.PastQuery) (names []string, objects []status.PastObject) {
			for q.Bucket, q.Prefix, q.Deleted = f.Name, "d/", true; ; {
				page, err := f.Core.Restores.List(f.ctx, q)
				f.must(err)
				names, objects = append(names, page.Folders...), append(objects, page.Objects...)
				if q.After = page.Next; q.After == "" {
					return names, objects
				}
			}
		}
		for limit := range 3 {
			folders, objects := list(status.PastQuery{Limit: limit})
			if !slices.Equal(folders, []string{"d/gone/"}) || len(objects) != 2 || objects[0].Key != "d/a" || objects[1].Key != "d/b" {
				t.Fatalf("with limit %d, got %q and %+v, want d/gone/, d/a and d/b", limit, folders, objects)
			}
		}
		_, objects := list(status.PastQuery{})
		if _, later := list(status.PastQuery{At: objects[1].Before}); len(later) != 1 {
			t.Errorf("got %+v, want only the object that was deleted after the time", later)
		}
		f.restore(status.RestoreRequest{Bucket: f.Name, At: objects[0].Before})
		f.wantContents(good)
		if folders, objects := list(status.PastQuery{}); len(folders)+len(objects) > 0 {
			t.Errorf("got %q and %+v after the restore, want nothing", folders, objects)
		}
	})
}

func TestDeletedObjectOfAVersionedBucketIsListedOnceOnlyHistoryHasIt(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "a")
		id := f.head("a").VersionID
		good, _ := f.contents(), f.moment()
		f.must(f.Delete(f.ctx, "a"))
		q := status.PastQuery{Bucket: f.Name, Deleted: true}
		if page, err := f.Core.Restores.List(f.ctx, q); err != nil || len(page.Objects) > 0 {
			t.Fatalf("got %+v and %v, want nothing while the version is visible", page, err)
		}
		f.moment()
		f.deleteVersion("a", id)
		page, err := f.Core.Restores.List(f.ctx, q)
		if err != nil || len(page.Objects) != 1 {
			t.Fatalf("got %+v and %v, want the object", page, err)
		}
		f.restore(status.RestoreRequest{Bucket: f.Name, Key: "a", At: page.Objects[0].Before})
		f.wantContents(good)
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
