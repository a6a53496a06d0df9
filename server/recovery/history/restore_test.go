package history_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/s3api/rules/limit"
	"cairn/server/recovery/history"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

func TestRestoreAndItsUndoGiveTheEarlierStates(t *testing.T) {
	tier.CI(t)
	for name, kind := range map[string]bucketKind{
		"history": {history: true}, "versioning": {versioning: true}, "both": {history: true, versioning: true},
		"suspended": {versioning: true, suspended: true}, "suspended with history": {history: true, versioning: true, suspended: true},
	} {
		t.Run(name, func(t *testing.T) { withBucket(t, kind, restoreAndUndo) })
	}
}

func restoreAndUndo(t *testing.T, f *restoreFixture) {
	f.put("old", "deleted", "same", "was deleted")
	f.must(f.Put(f.ctx, "empty", nil))
	f.must(f.Delete(f.ctx, "was deleted"))
	f.putMultipart("parts")
	pairs := []*metapb.KV{{Name: "a", Value: "b"}}
	f.putWith(objects.PutInput{Key: "tagged", Attributes: &metapb.Attributes{User: pairs, Tags: pairs}, Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS}})
	morning, q := f.contents(), f.moment()
	f.put("bad", "new")
	if f.suspended {
		f.must(f.store.PutBucketVersioning(f.ctx, harness.Account, f.Name, false))
	}
	f.put("bad", "parts", "tagged", "empty", "was deleted")
	f.must(f.Delete(f.ctx, "deleted"))
	at := topology.Pos{Bucket: storage.BucketID(f.plan(q).BucketID), Key: "o"}
	_, err := f.Core.Splits.Split(f.ctx, f.Core.Meta.AllRanges()[0].ID, at)
	f.must(err)
	evening := f.contents()
	if f.suspended && !f.history { // each null version may have replaced another one
		f.wantNotes(f.plan(q).Notes, "unknown[deleted empty parts tagged was deleted]", "suspended[deleted empty parts tagged was deleted]", "undo-suspended[new]")
		f.setVersioning(true)
	}

	job := f.restore(q)
	f.wantContents(morning)
	if job.Reverted != 3 || job.Recreated != 1 || job.Removed != 2 || job.Unchanged != 1 || (job.Copied == 0) != f.history || (len(job.Warnings) == 0) != f.history {
		t.Errorf("want 3 reverted, 1 recreated, 2 removed, 1 unchanged, and copies and a warning only without history: %+v", job)
	}
	if again := f.restore(q); again.Changed() != 0 {
		t.Errorf("the same restore changed keys again: %+v", again)
	}
	f.restore(status.RestoreRequest{Bucket: f.Name, At: job.Started})
	f.wantContents(evening)
	f.restore(q)
	f.wantContents(morning)
}

func TestRestoreChangesOnlyTheSelectedKeys(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		keys := []string{"a", "a/1", "a/2", "a0", "ab"}
		f.put("old", keys...)
		old, q := f.contents(), f.moment()
		f.put("bad", keys...)
		want := f.contents()
		q.Key, want["a"] = "a", old["a"]
		f.restore(q)
		f.wantContents(want)
		q.Key, q.Prefix, want["a/1"], want["a/2"] = "", "a/", old["a/1"], old["a/2"]
		f.restore(q)
		f.wantContents(want)
	})
}

func TestRestoreLeavesKeysThatClientsChangeAndSurvivesACrash(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		keys := []string{"deleted", "early", "late", "quiet", "tagged"}
		f.put("old", keys...)
		old, q := f.contents(), f.moment()
		f.put("bad", append(keys, "new")...)
		f.start(q)
		f.put("client", "early")
		f.must(f.Delete(f.ctx, "deleted"))
		_, err := f.store.PutTags(f.ctx, harness.Account, objects.VersionRef{Bucket: f.Name, Key: "tagged"}, []*metapb.KV{{Name: "a"}})
		f.must(err)
		var want map[string]string
		f.must(f.Core.Restores.ApplyUnsaved(f.ctx, func() {
			f.put("client", "late", "new")
			want = f.contents()
		}))
		version := f.head("quiet").VersionID
		f.must(f.Core.Close())
		f.open()
		job := f.finish()
		want["quiet"] = old["quiet"]
		f.wantContents(want)
		f.wantNotes(job.Notes, "skipped[deleted early late new tagged]")
		if job.Reverted != 1 || f.head("quiet").VersionID != version {
			t.Errorf("want the key from before the crash to be counted, and not copied again: %+v", job)
		}
	})
}

func TestRestoreCoversKeysAcrossPagesAndBatches(t *testing.T) {
	tier.CI(t)
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		keys := numberedKeys("k", 700)
		f.put("old", keys...)
		old, q := f.contents(), f.moment()
		f.put("bad", append(keys, slices.Repeat(keys[600:601], history.ScanRows+1)...)...)
		if job := f.restore(q); job.Examined != 700 || job.Reverted != 700 {
			t.Errorf("want each of 700 keys to be counted once: %+v", job)
		}
		f.wantContents(old)
	})
}

func TestBucketHasOneRestoreWhichCanBeCanceled(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		q := f.moment()
		f.put("new", "a")
		want, first := f.contents(), f.start(q)
		if again := f.start(q); !again.Started.Equal(first.Started) {
			t.Error("a repeated request began another restore")
		}
		if _, err := f.Core.Restores.Start(f.ctx, harness.Account, f.moment()); !errs.Is(err, errs.InvalidState) {
			t.Errorf("a second restore: got %v, want InvalidState", err)
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			if job, err := f.Core.Restores.Cancel(f.ctx, f.Name); err != nil || job.State != status.RestoreCanceled {
				t.Errorf("want Cancel to return the canceled restore, got %+v, %v", job, err)
			}
		})
		time.Sleep(time.Second)
		f.finish()
		wg.Wait()
		f.wantContents(want)
	})
}

func TestRestoreNeverReachesALaterBucketOfTheSameName(t *testing.T) {
	withBucket(t, bucketKind{versioning: true}, func(t *testing.T, f *restoreFixture) {
		q := f.start(f.moment()).RestoreRequest
		f.must(f.store.DeleteBucket(f.ctx, harness.Account, f.Name))
		_, err := harness.MakeBucket(f.ctx, f.Core, f.Name)
		f.must(err)
		if err := f.Core.Restores.ApplyUnsaved(f.ctx, func() {}); !errs.Is(err, errs.InvalidState) {
			t.Errorf("the old restore: got %v, want InvalidState", err)
		}
		if _, err := f.Core.Restores.Start(f.ctx, harness.Account, q); !errs.Is(err, errs.InvalidState) {
			t.Errorf("the old plan: got %v, want InvalidState", err)
		}
	})
}

func TestInvalidRestoresAreRejectedWithTheReason(t *testing.T) {
	withBucket(t, bucketKind{}, func(t *testing.T, f *restoreFixture) {
		now := f.moment().At
		for want, q := range map[string]status.RestoreRequest{
			"in the future": {At: now.Add(time.Hour)}, "did not exist": {At: now.Add(-time.Hour)}, "neither versioning nor history": {At: now},
			"either a key or a prefix": {At: now, Key: "a", Prefix: "a"}, "UTF-8": {At: now, Prefix: "\xff"},
		} {
			q.Bucket = f.Name
			if _, err := f.Core.Restores.Start(f.ctx, harness.Account, q); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%+v: got %v, want %q", q, err, want)
			}
		}
		if _, err := f.Core.Restores.Job(f.ctx, f.Name); !errs.Is(err, errs.NotFound) {
			t.Errorf("want no restore, got %v", err)
		}
	})
}

func TestObjectsWhosePastIsUnknownAreNotRemoved(t *testing.T) {
	withBucket(t, bucketKind{}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "edited")
		q := f.moment()
		f.put("only copy", "edited")
		f.must(f.store.SetHistory(f.ctx, f.Name, 30))
		want, _ := f.contents(), f.moment()
		f.put("bad", "new")
		job := f.restore(q)
		f.wantContents(want)
		f.wantNotes(job.Notes, "unknown[edited]")
		if job.Failed != 1 || !strings.Contains(fmt.Sprint(job.Warnings), "history begins") {
			t.Errorf("want a failure, and a warning about the start of the history: %+v", job)
		}
	})
}

func TestLockedVersionsStayBelowACopyFromHistory(t *testing.T) {
	withBucket(t, bucketKind{history: true, lock: true}, func(t *testing.T, f *restoreFixture) {
		f.put("older", "a")
		older := f.head("a").VersionID
		f.putMultipart("a")
		old, q := f.contents(), f.moment()
		_, err := f.store.DeleteObjects(f.ctx, harness.Account, f.Name, []objects.DeleteItem{{Key: "a", VersionID: older}, {Key: "a", VersionID: f.head("a").VersionID}})
		f.must(err)
		locked := f.putWith(objects.PutInput{Key: "a", Attributes: &metapb.Attributes{LegalHold: true}})
		f.wantNotes(f.restore(q).Notes, "locked[a]")
		f.wantVersion("a", older)
		f.wantContents(old)
		_, err = f.store.HeadObject(f.ctx, harness.Account, &objects.GetInput{Bucket: f.Name, Key: "a", VersionID: locked})
		f.must(err)
	})
}

func TestPlanNamesWhatNeedsAttention(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketOwnershipControls(f.ctx, harness.Account, f.Name, "ObjectWriter"))
		f.must(f.store.PutBucketPublicAccessBlock(f.ctx, harness.Account, f.Name, nil))
		key, err := f.Core.Keys.Create(f.ctx, kms.Spec{Account: harness.Account.ID})
		f.must(err)
		for _, in := range []objects.PutInput{
			{Key: "cold", Attributes: &metapb.Attributes{StorageClass: "GLACIER"}},
			{Key: "customer", Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: &objects.CustomerKey{1}}},
			{Key: "kms", Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: key.ID}},
			{Key: "leak", ACL: &objects.ACLInput{Canned: "public-read"}},
			{Key: "site", ACL: &objects.ACLInput{Canned: "public-read"}},
			{Key: "tmp/a"},
		} {
			f.putWith(in)
		}
		q := f.moment()
		f.put("bad", "cold", "customer", "kms", "leak", "site", "tmp/a")
		f.must(f.Core.Keys.SetDisabled(f.ctx, key.ID, true))
		f.must(f.store.PutBucketLifecycle(f.ctx, harness.Account, f.Name, &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{
			{Id: "tmp", Filter: &metapb.LifecycleFilter{Prefix: "tmp/"}, Expiration: &metapb.LifecycleExpiration{Days: 1}},
		}}))
		f.wantNotes(f.restore(status.RestoreRequest{Bucket: f.Name, At: q.At, Key: "site", KeepPublic: true}).Notes, "public[site]")
		want := []string{"customer-key[customer]", "kms-key[kms]", "expiring[tmp/a]", "private[leak]", "archived[cold]"}
		if f.history {
			want = want[1:]
		}
		f.wantNotes(f.restore(q).Notes, want...)
		for key, public := range map[storage.Key]bool{"leak": false, "site": true} {
			if err := f.store.Authorize(f.ctx, objects.Account{Request: objects.Request{Action: "s3:GetObject"}}, f.Name, key); (err == nil) != public {
				t.Errorf("an anonymous read of %s: got %v, want success: %v", key, err, public)
			}
		}
	})
}

func TestQuotaStopsOnlyCopies(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.putWith(objects.PutInput{Key: "a"})
		want, q := f.contents(), f.moment()
		f.put("bad", "a")
		f.must(f.store.ChangeLimits(f.ctx, f.Name, func(s *limit.Set) { s.Quota.Bytes = 10 }))
		if notes := f.plan(q).Notes; strings.Contains(fmt.Sprint(notes), "cairn limits set") == f.history {
			t.Errorf("want the plan to advise a larger quota only for copies: %+v", notes)
		}
		f.start(q)
		if job := f.finish(); (job.Reverted == 1) != f.history || strings.Contains(fmt.Sprint(job.Notes), "quota") == f.history {
			t.Errorf("want success with history, and otherwise an error that names the quota: %+v", job)
		}
		f.must(f.store.ChangeLimits(f.ctx, f.Name, func(s *limit.Set) { s.Quota.Bytes = 1 << 20 }))
		f.wantNotes(f.restore(q).Notes)
		f.wantContents(want)
	})
}

func TestUnreadableVersionDoesNotStopTheRestore(t *testing.T) {
	withBucket(t, bucketKind{versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.putMultipart("lost")
		f.put("old", "safe")
		want, q := f.contents(), f.moment()
		f.loseData("lost")
		f.put("bad", "lost", "safe")
		want["lost"] = f.contents()["lost"]
		f.start(q)
		f.wantNotes(f.finish().Notes, "lost[lost]")
		f.wantContents(want)
		uploads, err := f.store.ListUploads(f.ctx, harness.Account, &objects.ListUploadsInput{Bucket: f.Name, Max: 10})
		if err != nil || len(uploads.Uploads) > 0 {
			t.Errorf("want no upload to remain, got %+v, %v", uploads, err)
		}
	})
}

func TestRestoreFromAMetadataBackupDoesNotContinue(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		q := f.moment()
		f.put("new", "a")
		f.must(f.Core.Restores.ChangeEra(f.ctx, f.Name, f.start(q).Started))
		if job := f.finish(); job.State != status.RestoreCanceled || job.Error == "" || len(f.contents()) != 1 {
			t.Errorf("want the restore to end with a reason and without changes: %+v", job)
		}
	})
}

func TestResultIsKeptFor90Days(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.restore(f.moment())
		for i, days := range []time.Duration{89, 2} {
			f.must(f.Core.Restores.AgeResult(f.ctx, f.Name, days*24*time.Hour))
			if _, err := f.Core.Restores.Job(f.ctx, f.Name); (err == nil) != (i == 0) {
				t.Errorf("after %d more days: %v", days, err)
			}
		}
	})
}

func TestDamagedJobIsReportedAndReplaced(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.must(rows.Change(f.ctx, f.Core.Meta, "test", func(tx *rows.Tx) error { return tx.PutEncoded("restore/running/photos", []byte("?")) }))
		for _, want := range []int{1, 0} {
			damaged := 0
			f.must(history.CheckJobs(f.ctx, f.Core.Meta, func(string, string) { damaged++ }))
			if f.restore(f.moment()); damaged != want {
				t.Errorf("%d rows are damaged, want %d", damaged, want)
			}
		}
	})
}

// benchmarkKeys reports the rate of work on a bucket in which each key was overwritten. It alternates between the times
// before and after that.
func benchmarkKeys(b *testing.B, work func(f *restoreFixture, q status.RestoreRequest) int64) {
	f, keys := newRestoreFixture(b, bucketKind{history: true}), numberedKeys("photos/2026/", 100_000)
	f.put("old", keys...)
	q := f.moment()
	f.put("bad", keys...)
	next, done := f.moment(), int64(0)
	for b.Loop() {
		done += work(f, q)
		q, next = next, q
	}
	b.ReportMetric(float64(done)/b.Elapsed().Seconds(), "keys/s")
}

func BenchmarkPlan(b *testing.B) {
	benchmarkKeys(b, func(f *restoreFixture, q status.RestoreRequest) int64 { return f.plan(q).Examined })
}

func BenchmarkRestore(b *testing.B) {
	benchmarkKeys(b, func(f *restoreFixture, q status.RestoreRequest) int64 {
		f.start(q)
		return f.finish().Changed()
	})
}
