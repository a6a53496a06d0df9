package offsite_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/status"
	"cairn/storage/base/errs"
	testtier "cairn/test/testkit/tier"
)

const tierPassphrase = "a passphrase of my own"

// withCopiedTier has the object "first" in the prefix cold/, and a copy of that in copy/.
func withCopiedTier(t *testing.T, test func(*fixture, coldTier)) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		f.putCold("first")
		cold := f.assign("cold")
		_, err := f.Offsite.Attach(f.t.Context(), cold.Location, tierPassphrase)
		f.must(err)
		cold.until("the data", hasData)
		for _, name := range f.provider.names("cold/") {
			f.provider.with(func() { f.provider.files["copy/"+strings.TrimPrefix(name, "cold/")] = f.provider.files[name] })
		}
		test(f, cold)
	})
}

func (c coldTier) outdateCopy() {
	c.f.putCold("second")
	c.until("more data", func(st *offsite.State) bool { return st.OnlyBytes == 2*5000 })
}

func (f *fixture) moveToCopy() error {
	_, err := f.AssignBucket(f.t.Context(), "STANDARD_IA=cloud/backup/copy", tierPassphrase)
	return err
}

func (f *fixture) wantRefusedMove(when string) {
	f.t.Helper()
	if err := f.moveToCopy(); !errs.Is(err, errs.InvalidState) {
		f.t.Fatalf("%s, the move to an outdated copy returns %v, want InvalidState", when, err)
	}
}

func TestTierMovesToACopyOfItsBucketOnlyIfThatHasNoLessData(t *testing.T) {
	withCopiedTier(t, func(f *fixture, cold coldTier) {
		first := f.provider.names("cold/data/")[0]
		cold.outdateCopy()
		f.wantRefusedMove("with an intact bucket")
		f.provider.remove(first)
		f.wantRefusedMove("while each place lacks another file")
		f.provider.remove("cold/")
		f.must(f.moveToCopy())
		_, err := f.bucket.Get(f.t.Context(), "first")
		f.must(err)
	})
}

func TestIncompleteCopyIsAcceptedOnlyAfterADayWithoutThePresentPlace(t *testing.T) {
	withCopiedTier(t, func(f *fixture, cold coldTier) {
		cold.outdateCopy()
		f.provider.reject(func(r *http.Request) int {
			if strings.HasPrefix(r.URL.Query().Get("prefix"), "cold/") {
				return http.StatusServiceUnavailable
			}
			return 0
		})
		f.wantRefusedMove("while the provider throttles")
		cold.until("a failed round", func(st *offsite.State) bool { return st.RoundFailure != nil })
		f.skip(day / 2)
		f.wantRefusedMove("after half a day")
		f.skip(day / 2)
		f.must(f.moveToCopy())
		cold.until("a report of the missing file", func(st *offsite.State) bool { return st.LostPacks == 1 })
	})
}

func TestOriginalOfACopiedTierIsNamedUntilTheLastRoundThatReadsItIsDeleted(t *testing.T) {
	withCopiedTier(t, func(f *fixture, _ coldTier) {
		needy := f.round().Name.Label()
		f.must(f.moveToCopy())
		f.round()
		f.wantStatusToName("cloud/backup/cold", true)
		lists, err := f.Offsite.ListRounds(f.t.Context())
		f.must(err)
		for _, list := range lists {
			for _, r := range list.Rounds {
				if slices.Contains(r.Unchecked, "cloud/backup/cold") != (r.Name == needy) {
					f.t.Errorf("only round %s needs the original, but the list has %+v", needy, r)
				}
			}
		}
		if notes := fmt.Sprint(f.verify().Notes); !strings.Contains(notes, needy+" needs data in cloud/backup/cold") {
			f.t.Errorf("the verification notes %q", notes)
		}
		f.skip(20 * day)
		f.wantStatusToName("cloud/backup/cold", true)
		f.skip(20 * day)
		f.wantStatusToName("cloud/backup/cold", false)
	})
}

func TestFormerTierIsNamedWhileTheLastRoundNeedsIt(t *testing.T) {
	withCopiedTier(t, func(f *fixture, cold coldTier) {
		f.round()
		f.rejectPuts("/backup/rounds/")
		_, err := f.AssignMedia(f.t.Context(), status.MediaRequest{Assign: "STANDARD_IA=any"})
		f.must(err)
		cold.until("no data", func(st *offsite.State) bool { return !hasData(st) })
		f.wantStatusToName("cloud/backup/cold", true)
	})
}

func TestTierGetsARoundThatKnowsOfANewBackup(t *testing.T) {
	withCopiedTier(t, func(f *fixture, cold coldTier) {
		f.must(f.Offsite.StopBackup(f.t.Context()))
		time.Sleep(time.Hour)
		began := time.Now()
		f.must(f.Offsite.StartBackup(f.t.Context(), f.repo.Key.ID, offsite.Schedule{Every: day, KeepDays: 30}))
		cold.until("a round after the start of the backup", func(st *offsite.State) bool { return !st.Last.Began.Before(began) })
	})
}
