package history_test

import (
	"strings"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/console/links"
	"cairn/server/recovery/history"
	"cairn/server/status"
	"cairn/storage"
	"cairn/test/testkit/harness"
)

func (f *restoreFixture) purge(key string) {
	token, err := f.Core.History.Token()
	f.must(err)
	_, err = f.Core.History.Purge(f.ctx, status.PurgeRequest{Bucket: f.Name, Key: key, Token: token}, nil)
	f.must(err)
}

func TestPurgeOfOneKeyLeavesThePastOfOthersKnown(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "ann")
		q := f.moment()
		f.put("new", "anna", "bob/1", "bob/2")
		f.put("new", "ann")
		f.purge("ann")
		if job := f.restore(status.RestoreRequest{Bucket: f.Name, At: q.At, Prefix: "bob/"}); !job.Exact || job.Removed != 2 {
			t.Errorf("want an exact restore of another folder: %+v", job)
		}
		job := f.restore(q)
		if f.wantNotes(job.Notes, "unknown[ann]"); job.Removed != 1 || len(job.Warnings) != 1 {
			t.Errorf("want anna to be removed, and a warning: %+v", job)
		}
		if len(job.Earlier) != 1 || job.Earlier[0].Prefix != "bob/" {
			t.Errorf("want the first restore among the earlier ones, got %+v", job.Earlier)
		}
	})
}

func TestNewDatesAreLaterThanTheDamage(t *testing.T) {
	for _, kind := range []bucketKind{{history: true}, {history: true, versioning: true}} {
		withBucket(t, kind, func(t *testing.T, f *restoreFixture) {
			f.put("old", "deleted", "overwritten", "restored before", "untouched")
			erased := f.putWith(objects.PutInput{Key: "erased"})
			want, q := f.contents(), f.moment()
			f.put("bad", "overwritten", "restored before")
			f.must(f.Delete(f.ctx, "deleted"))
			f.deleteVersion("erased", erased)
			damaged := f.moment().At
			if plan := f.plan(q); plan.OldDates != 4 {
				t.Errorf("want 4 old dates: %+v", plan)
			}
			f.restore(status.RestoreRequest{Bucket: f.Name, At: q.At, Key: "restored before"})
			q.NewDates = true
			for _, copies := range []int64{4, 0} {
				if job := f.restore(q); job.Copied != copies || !job.Exact {
					t.Errorf("%+v: want %d copies: %+v", kind, copies, job)
				}
			}
			f.wantContents(want)
			for key := range want {
				if date := f.head(key).Modified; date.After(damaged) == (key == "untouched") {
					t.Errorf("%+v: %s has the date %v; want only restored keys to be later than %v", kind, key, date, damaged)
				}
			}
		})
	}
}

func TestNewDatesAreRefusedWithSuspendedVersioning(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketVersioning(f.ctx, harness.Account, f.Name, false))
		q := f.moment()
		q.NewDates = true
		if _, err := f.Core.Restores.Start(f.ctx, harness.Account, q); err == nil || !strings.Contains(err.Error(), "suspended") {
			t.Errorf("want a refusal, because copies would replace null versions, got %v", err)
		}
	})
}

func TestGapsSurviveInTheRowsOfFormat4(t *testing.T) {
	job := history.StatusInFormat4("a site has unsent writes")
	if job.Exact || !job.Incomplete() {
		t.Errorf("want an incomplete restore, got %+v", job)
	}
}

func TestPublicGrantsReturnWithALaterRestore(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketOwnershipControls(f.ctx, harness.Account, f.Name, "ObjectWriter"))
		f.must(f.store.PutBucketPublicAccessBlock(f.ctx, harness.Account, f.Name, nil))
		f.putWith(objects.PutInput{Key: "a", ACL: &objects.ACLInput{Canned: "public-read"}})
		restore := func(q status.RestoreRequest, keep, public bool) {
			t.Helper()
			q.KeepPublic = keep
			f.restore(q)
			if err := f.store.Authorize(f.ctx, objects.Account{Request: objects.Request{Action: "s3:GetObject"}}, f.Name, "a"); (err == nil) != public {
				t.Errorf("an anonymous read: got %v, want success: %v", err, public)
			}
		}
		whilePublic := f.moment()
		f.put("bad", "a")
		restore(whilePublic, false, false)
		whilePrivate := f.moment()
		restore(whilePublic, true, true)
		restore(whilePrivate, true, false)
	})
}

func TestPlanNamesKeysThatShareLinksOpen(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		keys := []string{"file", "file2", "out/deep/a", "outside"}
		f.put("old", append(keys, "out/unchanged")...)
		q, until := f.moment(), time.Now().Add(time.Hour)
		f.put("bad", keys...)
		for _, l := range []links.Link{{Bucket: f.Name, Key: "file"}, {Bucket: f.Name, Key: "out", Folder: true}, {Bucket: "other", Folder: true}} {
			l.Until = until
			f.must(rows.Change(f.ctx, f.Core.Meta, "test", func(tx *rows.Tx) error { return tx.Put("links/id"+l.Key, &l) }))
		}
		f.wantNotes(f.restore(q).Notes, "share-link[file out/deep/a]")
	})
}

func TestCopiesThatDoNotFitAreRefused(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.put(strings.Repeat("x", 3000), "a", "b")
		q := f.moment()
		f.put("bad", "a", "b", "later")
		damaged := f.contents()
		f.Core.Restores.SetFreeBytes(map[storage.StorageClass]int64{storage.Standard: 5000})
		if plan := f.plan(q); (plan.Refusal == "") != f.history {
			t.Errorf("want a refusal only if copies are needed: %+v", plan)
		}
		f.start(q)
		if job := f.finish(); strings.Contains(job.Error, "has room for") == f.history {
			t.Errorf("want a restore without a plan to stop only before copies: %+v", job)
		}
		if !f.history {
			f.wantContents(damaged)
		}
	})
}
