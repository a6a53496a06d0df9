package offsite_test

import (
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/storage"
	"cairn/test/testkit/harness"
)

// putWithNewKey returns the ID of the KMS key that encrypts the objects.
func (f *fixture) putWithNewKey(names ...storage.Key) string {
	key, err := f.Keys.Create(f.t.Context(), kms.Spec{Account: harness.Account.ID})
	f.must(err)
	for _, name := range names {
		_, err := f.Objects.PutObject(f.t.Context(), harness.Account, &objects.PutInput{
			Bucket: f.bucket.Name, Key: name, Body: harness.NewBody(make([]byte, 5000)),
			Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: key.ID},
		})
		f.must(err)
	}
	return key.ID
}

func (f *fixture) scheduleDeletion(id string) {
	harness.TellTime(f.Core)
	_, err := f.Keys.ScheduleDeletion(f.t.Context(), id, kms.DeletionDaysMax)
	f.must(err)
}

// completeDeletion deletes a key as if its waiting period had ended.
func (f *fixture) completeDeletion(id string) {
	f.must(rows.Change(f.t.Context(), f.Meta, "test", func(tx *rows.Tx) error {
		row, err := rows.Get[map[string]any](tx, "kms/k/"+id)
		if err != nil {
			return err
		}
		(*row)["delete_at"] = time.Now().Add(-time.Hour)
		return tx.Put("kms/k/"+id, row)
	}))
	harness.TellTime(f.Core)
	_, err := f.Keys.Tend(f.t.Context())
	f.must(err)
}

func TestDeletionOfAKeyIsReportedUntilItIsCanceledOrAWeekOld(t *testing.T) {
	withBackup(t, func(f *fixture) {
		id := f.putWithNewKey("secret")
		f.scheduleDeletion(id)
		f.wantCondition("backup-changed", true, "with a scheduled deletion")
		f.must(f.Keys.CancelDeletion(f.t.Context(), id))
		f.wantCondition("backup-changed", false, "after it was canceled")
		f.scheduleDeletion(id)
		f.completeDeletion(id)
		f.skip(6 * day)
		f.wantCondition("backup-changed", true, "six days after the deletion")
		f.skip(day)
		f.wantCondition("backup-changed", false, "a week after the deletion")
		f.scheduleDeletion(f.putWithNewKey("next"))
		f.skip(8 * day)
		f.wantCondition("backup-changed", true, "while a deletion is scheduled for longer")
	})
}

func TestRoundIsCompleteOnlyIfItHasTheKeysOfItsObjects(t *testing.T) {
	withBackup(t, func(f *fixture) {
		wantState := func(want, when string) {
			t.Helper()
			f.round()
			if got := f.lastListed().State; !strings.HasPrefix(got, want) {
				f.t.Errorf("%s, the round is %q, want %q", when, got, want)
			}
		}
		id := f.putWithNewKey("a", "b", "c")
		f.scheduleDeletion(f.putWithNewKey("other"))
		f.scheduleDeletion(id)
		wantState("complete", "while the round has the key")
		f.completeDeletion(id)
		for range 2 { // both reuse the piece
			wantState("lacks the deleted KMS key of 3 objects", "after the deletion")
		}
		f.wantCondition("backup-shrunk", true, "without the key of most data")
		f.wantCondition("backup-incomplete", false, "after an erasure")
		for _, name := range []string{"a", "b", "c"} {
			f.delete(name)
		}
		wantState("complete", "without these objects")
	})
}
