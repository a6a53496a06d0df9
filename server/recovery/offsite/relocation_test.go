package offsite_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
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
		f.leaveOutCold()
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

// endTier takes the class from the tier, so that no more data moves there.
func (f *fixture) endTier() {
	f.t.Helper()
	_, err := f.AssignMedia(f.t.Context(), status.MediaRequest{Assign: "STANDARD_IA=any"})
	f.must(err)
}

func (f *fixture) wantRefusedMove(when string) {
	f.t.Helper()
	if err := f.moveToCopy(); !errs.Is(err, errs.InvalidState) {
		f.t.Fatalf("%s, the move to the copy returns %v, want InvalidState", when, err)
	}
}

// failOriginal makes the provider respond to all requests for the prefix cold/ with an error. No code ends that.
func (f *fixture) failOriginal(httpStatus int, code string) {
	f.provider.with(func() {
		f.provider.serves = func(w http.ResponseWriter, r *http.Request) bool {
			fails := code != "" && (strings.HasPrefix(r.URL.Query().Get("prefix"), "cold/") || strings.Contains(r.URL.Path, "/cold/"))
			if fails {
				http.Error(w, "<Error><Code>"+code+"</Code></Error>", httpStatus)
			}
			return fails
		}
	})
}

func TestCopyReplacesOnlyABucketThatIsGoneAndGetsNoMoreData(t *testing.T) {
	for name, lose := range map[string]func(*fixture){
		"emptied":     func(f *fixture) { f.provider.remove("cold/") },
		"deleted":     func(f *fixture) { f.failOriginal(http.StatusNotFound, "NoSuchBucket") },
		"unreachable": func(f *fixture) { f.failOriginal(http.StatusServiceUnavailable, "SlowDown") },
	} {
		t.Run(name, func(t *testing.T) {
			withCopiedTier(t, func(f *fixture, _ coldTier) {
				f.wantRefusedMove("with an intact bucket")
				before := f.round().Name
				lose(f)
				f.wantRefusedMove("while data may move to the original")
				f.endTier()
				f.must(f.moveToCopy())
				_, err := f.bucket.Get(f.t.Context(), "first")
				f.must(err)
				if time.Sleep(time.Minute); f.state().Backup.Name == before {
					f.t.Error("the last round of the backup still needs the place that is gone")
				}
				if left := f.provider.names("copy/probe"); len(left) > 0 {
					f.t.Errorf("the check has left %q", left)
				}
			})
		})
	}
}

func TestTierDoesNotMoveToACopyWhileAnUploadToTheOriginalRuns(t *testing.T) {
	withCopiedTier(t, func(f *fixture, _ coldTier) {
		began, release := make(chan struct{}), make(chan struct{})
		begin := sync.OnceFunc(func() { close(began) })
		f.provider.reject(func(r *http.Request) int {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/cold/data/") {
				begin()
				<-release
			}
			return 0
		})
		f.putCold("second")
		<-began
		moveErr := f.moveToCopy()
		close(release)
		time.Sleep(time.Hour)
		if _, err := f.bucket.Get(f.t.Context(), "second"); err != nil {
			f.t.Errorf("the move has returned %v, and the object is unreadable: %v", moveErr, err)
		}
	})
}

func TestIncompleteCopyReplacesALostBucketAndTheStatusSaysWhatItLacks(t *testing.T) {
	withCopiedTier(t, func(f *fixture, cold coldTier) {
		cold.outdateCopy()
		f.failOriginal(http.StatusServiceUnavailable, "SlowDown")
		f.endTier()
		f.must(f.moveToCopy())
		cold.until("a report of the missing file", func(st *offsite.State) bool { return st.LostPacks == 1 })
	})
}

func TestUploadToATierThatHasLostItsClassMeanwhileIsNotUsed(t *testing.T) {
	withCopiedTier(t, func(f *fixture, _ coldTier) {
		began, release := make(chan struct{}), make(chan struct{})
		begin := sync.OnceFunc(func() { close(began) })
		f.provider.reject(func(r *http.Request) int {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/cold/data/") {
				begin()
				<-release
			}
			return 0
		})
		f.putCold("second")
		<-began
		local := f.chunksOf("second")[0].Id
		f.endTier()
		close(release)
		time.Sleep(10 * time.Minute)
		if now := f.chunksOf("second"); len(now) == 0 || !slices.Equal(now[0].Id, local) {
			f.t.Error("the object has left the drives")
		}
	})
}

func TestVerificationListsTheObjectsOfADeletedBucket(t *testing.T) {
	withCopiedTier(t, func(f *fixture, _ coldTier) {
		data := f.versionsOf(f.round().Name)["first"].Data
		f.failOriginal(http.StatusNotFound, "NoSuchBucket")
		v, report := &offsite.Verification{Service: f.Offsite}, &status.Report{}
		v.Add(data)
		f.must(v.Load(f.t.Context()))
		v.Run(f.t.Context(), report)
		if !strings.Contains(fmt.Sprint(report.Problems), "cloud/backup/cold: the bucket does not exist") || v.Fault(data) == "" {
			f.t.Errorf("want the bucket and its object, got %+v and %q", report.Problems, v.Fault(data))
		}
	})
}

func TestOriginalOfACopiedTierIsNamedUntilTheLastRoundThatReadsItIsDeleted(t *testing.T) {
	withCopiedTier(t, func(f *fixture, _ coldTier) {
		needy := f.round().Name.Label()
		f.provider.remove("cold/")
		f.endTier()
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
		f.endTier()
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
