package history_test

import (
	"context"
	"sync/atomic"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/harness"
)

// keyService is an external key service that can disable its keys.
type keyService struct{ disabled atomic.Bool }

func (s *keyService) open(*kms.ExternalService) (kms.Wrapper, error) { return s, nil }

func (s *keyService) Wrap(ctx context.Context, key string, text []byte) ([]byte, error) {
	return s.Unwrap(ctx, key, text)
}

func (s *keyService) Unwrap(_ context.Context, key string, sealed []byte) ([]byte, error) {
	if s.disabled.Load() {
		return nil, errs.New(errs.InvalidState, "", key, "the key is disabled")
	}
	return sealed, nil
}

func (f *restoreFixture) putWithNewKey(name storage.Key, spec kms.Spec) (id string) {
	spec.Account = harness.Account.ID
	key, err := f.Core.Keys.Create(f.ctx, spec)
	f.must(err)
	f.putWith(objects.PutInput{Key: name, Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: key.ID}})
	return key.ID
}

func TestVersionWithADisabledExternalKeyDoesNotReturn(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.must(f.Core.Keys.PutService(f.ctx, &kms.ExternalService{Name: "vault", Kind: "vault", URL: "https://vault.invalid"}, ""))
		f.putWithNewKey("a", kms.Spec{Service: "vault", Remote: "key"})
		old, q := f.contents(), f.moment() // the store remembers the opened key now
		f.put("readable", "a")
		want := f.contents()
		f.service.disabled.Store(true)
		f.wantNotes(f.restore(q).Notes, "kms-key[a]")
		f.wantContents(want)
		f.service.disabled.Store(false)
		f.restore(q)
		f.wantContents(old)
	})
}

// ageKeyDeletions moves the scheduled deletions into the past.
func (f *restoreFixture) ageKeyDeletions(days int) {
	pending, err := f.Core.Keys.PendingKeys(f.ctx)
	f.must(err)
	for _, key := range pending {
		f.must(rows.Change(f.ctx, f.Core.Meta, "test", func(tx *rows.Tx) error {
			row, err := rows.Get[map[string]any](tx, "kms/k/"+key.ID)
			if err != nil {
				return err
			}
			(*row)["delete_at"] = key.DeleteAt.AddDate(0, 0, -days)
			return tx.Put("kms/k/"+key.ID, row)
		}))
	}
}

func TestKeyLastsAsLongAsTheHistoryThatNeedsIt(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		ids := map[storage.Key]string{}
		for _, name := range []storage.Key{"hidden", "purged", "visible"} {
			ids[name] = f.putWithNewKey(name, kms.Spec{})
			_, err := f.Core.Keys.ScheduleDeletion(f.ctx, ids[name], kms.DeletionDaysMin)
			f.must(err)
		}
		f.put("bad", "hidden", "purged")
		wantKeys := func(want ...storage.Key) {
			t.Helper()
			_, err := f.Core.Keys.Tend(f.ctx)
			f.must(err)
			_, _, err = f.Core.KeyGuard.Step(f.ctx)
			f.must(err)
			pending, err := f.Core.Keys.PendingKeys(f.ctx)
			if troubles := f.Core.KeyGuard.Troubles(); err != nil || len(pending) != len(want) || len(troubles) != len(want) {
				t.Fatalf("want keys and alarms for %v, got %v and %v, %v", want, pending, troubles, err)
			}
			for _, name := range want {
				_, err := f.Core.Keys.Key(f.ctx, "", ids[name])
				f.must(err)
			}
		}
		harness.TellTime(f.Core)
		wantKeys("hidden", "purged", "visible")
		f.ageKeyDeletions(29)
		wantKeys("hidden", "purged", "visible")
		f.purge("purged")
		wantKeys("hidden", "visible")
		f.ageKeyDeletions(2)
		wantKeys("hidden")
	})
}

func TestOverdueKeyDeletionWaitsWhileExpiryIsHeld(t *testing.T) {
	withBucket(t, bucketKind{}, func(t *testing.T, f *restoreFixture) {
		_, err := f.Core.Keys.ScheduleDeletion(f.ctx, f.putWithNewKey("a", kms.Spec{}), kms.DeletionDaysMin)
		f.must(err)
		f.ageKeyDeletions(kms.DeletionDaysMin + 1)
		for deleted, held := range []error{context.DeadlineExceeded, nil} {
			f.Core.History.MayExpire = func(context.Context) error { return held }
			harness.TellTime(f.Core)
			_, err := f.Core.Keys.Tend(f.ctx)
			f.must(err)
			if pending, err := f.Core.Keys.PendingKeys(f.ctx); err != nil || len(pending) != 1-deleted {
				t.Fatalf("want %d keys, got %v, %v", 1-deleted, pending, err)
			}
		}
	})
}
