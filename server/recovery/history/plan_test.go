package history_test

import (
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/harness"
)

func TestPlanNamesTheRetentionOfCopiesAndTheRequestedKeys(t *testing.T) {
	withBucket(t, bucketKind{versioning: true, lock: true}, func(t *testing.T, f *restoreFixture) {
		keys := []string{"a", "b", "c", "d", "e", "f", "g"}
		f.put("old", keys...)
		q := f.moment()
		f.put("bad", keys...)
		f.wantNotes(f.plan(q).Notes)
		f.must(f.store.PutBucketLock(f.ctx, harness.Account, f.Name, objects.LockConfig{Enabled: true, Mode: "COMPLIANCE", Years: 50}))
		q.Examples = 6
		plan := f.plan(q)
		if f.wantNotes(plan.Notes, "retained[a b c d e f]"); plan.Retention != "COMPLIANCE for 50 years" {
			t.Errorf("want the mode and the period of the lock, got %q", plan.Retention)
		}
	})
}

func TestPurgePlanNamesKeysAndRejectsTheFuture(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		for range 3 {
			f.put("old", "a-old/1", "a/1", "a/2", "a/3", "a/4", "ab", "b")
		}
		q := status.PurgeRequest{Bucket: f.Name, Prefix: "a"}
		plan, err := f.Core.History.PlanPurge(f.ctx, q, nil)
		if want := []string{"a-old/1", "a/1", "a/2", "a/3", "ab"}; err != nil || plan.Keys != 6 || !slices.Equal(plan.Examples, want) {
			t.Errorf("got %+v, %v; want 6 keys with the examples %v", plan, err, want)
		}
		q.Through = time.Now().Add(time.Hour)
		if _, err := f.Core.History.PlanPurge(f.ctx, q, nil); !errs.Is(err, errs.InvalidArgument) {
			t.Errorf("want a time in the future to be rejected, got %v", err)
		}
	})
}

func TestPlanNamesKeysWhoseUndoIsAtRisk(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		q := f.moment()
		f.put("new", "plain", "tmp/a")
		f.putWith(objects.PutInput{Key: "secret", Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: &objects.CustomerKey{1}}})
		f.must(f.store.PutBucketLifecycle(f.ctx, harness.Account, f.Name, &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{
			{Id: "tmp", Filter: &metapb.LifecycleFilter{Prefix: "tmp/"}, NoncurrentExpiration: &metapb.LifecycleNoncurrentExpiration{Days: 90}},
		}}))
		want := []string{"undo-expires[tmp/a]", "undo-customer-key[secret]"}
		if f.history {
			want = nil
		}
		f.wantNotes(f.restore(q).Notes, want...)
	})
}
