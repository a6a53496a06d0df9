package history_test

import (
	"bytes"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

func (f *restoreFixture) setVersioning(enabled bool) {
	f.t.Helper()
	f.must(f.store.PutBucketVersioning(f.ctx, harness.Account, f.Name, enabled))
}

func (f *restoreFixture) deleteVersion(key storage.Key, id string) {
	f.t.Helper()
	_, err := f.store.DeleteObjects(f.ctx, harness.Account, f.Name, []objects.DeleteItem{{Key: key, VersionID: id}})
	f.must(err)
}

func (f *restoreFixture) wantVersion(key storage.Key, id string) {
	f.t.Helper()
	_, err := f.store.HeadObject(f.ctx, harness.Account, &objects.GetInput{Bucket: f.Name, Key: key, VersionID: id})
	f.must(err)
}

func TestCustomerKeyVersionsReturnBelowLockedOnes(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		keys, secret := []storage.Key{"deleted", "replaced"}, &objects.CustomerKey{1}
		for _, key := range keys {
			f.putWith(objects.PutInput{Key: key, Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: secret}})
		}
		q := f.moment()
		f.must(f.Delete(f.ctx, "deleted"))
		f.put("bad", "replaced")
		f.setVersioning(true)
		f.must(f.store.PutBucketLock(f.ctx, harness.Account, f.Name, objects.LockConfig{Enabled: true}))
		for _, key := range keys {
			f.putWith(objects.PutInput{Key: key, Attributes: &metapb.Attributes{LegalHold: true}})
		}
		f.wantNotes(f.restore(q).Notes, "customer-key[deleted replaced]")
		for _, key := range keys {
			_, err := f.store.HeadObject(f.ctx, harness.Account, &objects.GetInput{Bucket: f.Name, Key: key, VersionID: "null", Customer: secret})
			f.must(err)
		}
	})
}

func TestNullVersionWithAnUnknownPastIsNotReplaced(t *testing.T) {
	withBucket(t, bucketKind{versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.put("first", "known", "unknown")
		f.setVersioning(false)
		f.put("lost", "unknown")
		want, q := f.contents(), f.moment()
		f.setVersioning(true)
		f.put("bad", "known")
		f.setVersioning(false)
		f.put("latest", "unknown")
		want["unknown"] = f.contents()["unknown"]
		f.wantNotes(f.restore(q).Notes, "unknown[unknown]", "suspended[unknown]", "undo-suspended[known]")
		f.wantContents(want)
	})
}

func TestRestoreToATimeBeforeTheHistoryHidesNoVersion(t *testing.T) {
	withBucket(t, bucketKind{versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.put("first", "a")
		deleted := f.putWith(objects.PutInput{Key: "b"})
		want, lost := f.contents(), f.putWith(objects.PutInput{Key: "a"})
		q := f.moment()
		latest := f.putWith(objects.PutInput{Key: "a"})
		f.deleteVersion("a", lost)
		f.must(f.store.SetHistory(f.ctx, f.Name, 1))
		f.deleteVersion("b", deleted)
		if job := f.restore(q); job.Copied != 1 {
			t.Errorf("want a copy of only the overwritten key: %+v", job)
		}
		f.wantContents(want)
		f.wantVersion("a", latest)
		f.wantVersion("b", deleted)
	})
}

func TestPlanNamesPublicNoncurrentVersions(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketOwnershipControls(f.ctx, harness.Account, f.Name, "ObjectWriter"))
		f.must(f.store.PutBucketPublicAccessBlock(f.ctx, harness.Account, f.Name, nil))
		public := f.putWith(objects.PutInput{Key: "a", ACL: &objects.ACLInput{Canned: "public-read"}})
		f.put("private", "a")
		q := f.moment()
		f.deleteVersion("a", public)
		f.wantNotes(f.plan(q).Notes, "private[a]")
		q.KeepPublic = true
		f.wantNotes(f.restore(q).Notes, "public[a]")
	})
}

func TestBucketWithHistoryOffNeedsHiddenVersionsForARestore(t *testing.T) {
	withBucket(t, bucketKind{}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "a")
		want, q := f.contents(), f.moment()
		f.must(f.store.SetHistory(f.ctx, f.Name, 0))
		if _, err := f.Core.Restores.Plan(f.ctx, q, nil); !errs.Is(err, errs.InvalidState) {
			t.Errorf("a bucket that never had history: got %v, want InvalidState", err)
		}
		f.must(f.store.SetHistory(f.ctx, f.Name, 1))
		f.must(f.Delete(f.ctx, "a"))
		f.endHistory()
		f.restore(q)
		f.wantContents(want)
	})
}

func TestCustomerKeyVersionReturnsBelowALockedNullVersion(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		secret, want := &objects.CustomerKey{1}, testkit.Content(1, 3000)
		_, err := f.store.PutObject(f.ctx, harness.Account, &objects.PutInput{
			Bucket: f.Name, Key: "a", Body: harness.NewBody(want), Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: secret},
		})
		f.must(err)
		q := f.moment()
		f.put("bad", "a")
		f.setVersioning(true)
		f.must(f.store.PutBucketLock(f.ctx, harness.Account, f.Name, objects.LockConfig{Enabled: true}))
		_, err = f.store.PutLegalHold(f.ctx, harness.Account, objects.VersionRef{Bucket: f.Name, Key: "a"}, true)
		f.must(err)
		f.wantNotes(f.restore(q).Notes, "customer-key[a]", "new-ids[a]")
		list, err := f.store.ListVersions(f.ctx, harness.Account, &objects.ListVersionsInput{Bucket: f.Name, Max: 10})
		if err != nil || len(list.Versions) != 2 || list.Versions[0].VersionID != "null" {
			t.Fatalf("want the locked version and one below it, got %+v, %v", list, err)
		}
		o, err := f.store.GetObject(f.ctx, harness.Account, &objects.GetInput{Bucket: f.Name, Key: "a", VersionID: list.Versions[1].VersionID, Customer: secret})
		f.must(err)
		defer o.Close()
		var got bytes.Buffer
		if err := o.Send(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("want the original content, got %d other bytes, %v", got.Len(), err)
		}
	})
}

func TestRestoreContinuesAfterItHasMadeAVersionPrivate(t *testing.T) {
	withBucket(t, bucketKind{history: true, lock: true}, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketOwnershipControls(f.ctx, harness.Account, f.Name, "ObjectWriter"))
		f.must(f.store.PutBucketPublicAccessBlock(f.ctx, harness.Account, f.Name, nil))
		public := f.putWith(objects.PutInput{Key: "a", ACL: &objects.ACLInput{Canned: "public-read"}})
		want, q := f.contents(), f.moment()
		f.deleteVersion("a", public)
		f.putWith(objects.PutInput{Key: "a", Attributes: &metapb.Attributes{LegalHold: true}})
		f.start(q)
		if f.Core.Restores.ApplyWithoutCopies(f.ctx) == nil {
			t.Fatal("want the copy to be interrupted")
		}
		f.wantVersion("a", public)
		f.finish()
		f.wantContents(want)
	})
}

func TestKeptVersionsReturnAfterHistoryIsTurnedOff(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		ids := []string{f.putWith(objects.PutInput{Key: "a"}), f.putWith(objects.PutInput{Key: "a"})}
		want, q := f.contents(), f.moment()
		for _, id := range ids {
			f.deleteVersion("a", id)
		}
		f.endHistory()
		job := f.restore(q)
		f.wantContents(want)
		for _, id := range ids {
			f.wantVersion("a", id)
		}
		f.restore(status.RestoreRequest{Bucket: f.Name, At: job.Started})
		f.wantContents(nil)
	})
}

func TestInterruptedRestoreStillCopiesForTheOtherSite(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketReplication(f.ctx, harness.Account, f.Name, &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{{Id: "east"}}}))
		a, b := f.putWith(objects.PutInput{Key: "a"}), f.putWith(objects.PutInput{Key: "b"})
		f.deleteVersion("a", f.putWith(objects.PutInput{Key: "a"}))
		want, q := f.contents(), f.moment()
		f.deleteVersion("b", f.putWith(objects.PutInput{Key: "b"}))
		f.deleteVersion("a", a)
		f.deleteVersion("b", b)
		wantCopies := func(when string, n int) {
			if plan := f.plan(q); int(plan.Copied) != n {
				t.Errorf("%s: want %d copies, got %+v", when, n, plan.RestoreCounts)
			}
		}
		wantCopies("at first", 2)
		f.start(q)
		if f.Core.Restores.ApplyWithoutCopies(f.ctx) == nil {
			t.Fatal("want the copies to be interrupted")
		}
		f.wantContents(want)
		wantCopies("after the interruption", 2)
		if job := f.finish(); job.Copied != 2 {
			t.Errorf("want two copies, got %+v", job)
		}
		f.wantContents(want)
		wantCopies("at the end", 0)
	})
}
