package offsite_test

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"cairn/server/recovery/offsite/repository"
	"cairn/test/testkit/harness"
	testtier "cairn/test/testkit/tier"
)

func (f *fixture) packsOf(name repository.RoundName) int {
	f.t.Helper()
	m, err := f.repo.Manifest(f.t.Context(), name)
	f.must(err)
	return m.Packs()[f.repo.Key.ID].Len()
}

func TestSmallPacksAreMerged(t *testing.T) {
	withBackup(t, func(f *fixture) {
		var uploaded int64
		for i := range 40 {
			f.put(fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))), 5000)
			summary := f.round()
			uploaded += summary.UploadedBytes
			if packs := f.packsOf(summary.Name); packs > 12 {
				f.t.Fatalf("round %d needs %d packs", i, packs)
			}
		}
		if f.wantContents(f.state().Backup.Name, f.want); uploaded > 3*40*5000 {
			f.t.Errorf("the rounds have uploaded %d bytes", uploaded)
		}
	})
}

func TestYearOfDailyRoundsLeavesAtMostTwiceThePacksThatTheBytesNeed(t *testing.T) {
	testtier.Release(t)
	const days, objectsADay, objectBytes = 365, 10, 400 << 10
	withBackup(t, func(f *fixture) {
		for i := range days * objectsADay {
			f.put(fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))), objectBytes)
			if clear(f.want); (i+1)%objectsADay == 0 {
				f.roundAfter(day)
			}
		}
		need, packs := days*objectsADay*objectBytes/repository.PackBytes+1, len(f.provider.names("data/"))
		if t.Logf("the bytes need %d packs, and the bucket has %d", need, packs); packs > 2*need {
			t.Error("want at most twice as many")
		}
	})
}

func TestPiecesWithLittleNewDataShareAPack(t *testing.T) {
	withBackup(t, func(f *fixture) {
		// Noncurrent versions are in a piece of their own.
		f.must(f.Objects.PutBucketVersioning(f.t.Context(), harness.Account, "bucket", true))
		for range 2 {
			f.put("key", 5000)
		}
		if packs := f.packsOf(f.round().Name); packs != 1 {
			f.t.Errorf("the round needs %d packs, want 1", packs)
		}
	})
}
