package offsite_test

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	testtier "cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// putWanted is putCold for an object that the rounds must have.
func (f *fixture) putWanted(key string) {
	f.t.Helper()
	f.want[key] = bytes.Repeat([]byte(key), 5000)[:5000]
	f.must(f.bucket.PutInClass(f.t.Context(), key, storage.StandardIA, f.want[key]))
}

// countReads counts the GET requests for files whose path has a text, and responds to them with a status, unless that is 0.
func (f *fixture) countReads(text string, httpStatus int) *atomic.Int64 {
	var reads atomic.Int64
	f.provider.reject(func(r *http.Request) int {
		if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, text) {
			return 0
		}
		reads.Add(1)
		return httpStatus
	})
	return &reads
}

func (f *fixture) lastListed() status.Round {
	f.t.Helper()
	lists, err := f.Offsite.ListRounds(f.t.Context())
	f.must(err)
	for _, list := range lists {
		if list.Location == f.repo.Location.String() {
			return list.Rounds[len(list.Rounds)-1]
		}
	}
	f.t.Fatalf("the backup is not among %+v", lists)
	return status.Round{}
}

func TestCompleteRoundHasTheDataOfTiersAndSendsNothingTwice(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.putWanted("before")
		f.round()
		cold := f.assign("cold")
		f.putWanted("after")
		cold.until("the data", func(st *offsite.State) bool { return st.OnlyBytes == 2*5000 })
		summary := f.round()
		if summary.UploadedBytes != 5000 || summary.Totals.TierBytes != 2*5000 {
			f.t.Errorf("the round is %+v, want both objects of the tier, and only the new one uploaded", summary)
		}
		reads := f.countReads("/cold/data/", 0)
		f.put("other", 5000)
		if summary = f.round(); summary.UploadedBytes != 5000 || reads.Load() > 0 {
			f.t.Errorf("the next round has uploaded %d bytes after %d reads of the tier", summary.UploadedBytes, reads.Load())
		}
		if pins := fmt.Sprint(f.provider.names("cold/rounds/")); strings.Contains(pins, "-pin-") {
			f.t.Errorf("the tier has a pin: %s", pins)
		}
		f.provider.remove("cold/")
		f.wantContents(summary.Name, f.want)
	})
}

func TestRoundDownloadsTheDataOfATierAboutOnce(t *testing.T) {
	testtier.CI(t)
	for _, size := range []int{60 << 10, 900 << 10} {
		withBackup(t, func(f *fixture) {
			const total = 45 << 20
			body := make([]byte, size)
			_, _ = f.random.Read(body) // never fails
			for i := range total / size {
				f.must(f.bucket.PutInClass(f.t.Context(), fmt.Sprint("key", i), storage.StandardIA, body))
			}
			cold := f.assign("cold")
			cold.until("the data", func(st *offsite.State) bool { return st.OnlyBytes == int64(total/size*size) })
			time.Sleep(time.Minute)
			before := cold.state().Requests.ReceivedBytes
			f.round()
			time.Sleep(time.Minute)
			if got := cold.state().Requests.ReceivedBytes - before; got > total*12/10 {
				f.t.Errorf("with objects of %d bytes, the round has downloaded %d bytes for %d", size, got, total)
			}
		})
	}
}

func TestRoundIsIncompleteWhileATierSuppliesNoData(t *testing.T) {
	withBackup(t, func(f *fixture) {
		cold := f.assign("cold")
		for i := range 50 {
			f.putWanted(fmt.Sprint("key", i))
		}
		cold.until("the data", func(st *offsite.State) bool { return st.OnlyBytes == 50*5000 })
		reads := f.countReads("/cold/data/", http.StatusForbidden)
		f.put("local", 5000)
		if totals := f.round().Totals; totals.Absent != 50 || totals.Uncopied != 50 || reads.Load() > 10 {
			f.t.Errorf("the round has %+v after %d reads, want 50 uncopied objects after a few", totals, reads.Load())
		}
		if round := f.lastListed(); round.Lacks() == "" || !f.hasCondition("backup-incomplete") {
			f.t.Errorf("the round is listed as %+v, or the status has no warning", round)
		}
		f.provider.reject(nil)
		f.skip(time.Hour)
		f.provider.remove("cold/")
		f.wantContents(f.state().Backup.Name, f.want)
	})
}

func TestEveryReportNamesAClassThatIsLeftOut(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.putWanted("key")
		f.round()
		f.assign("cold").until("the data", hasData)
		f.round()
		f.leaveOutCold()
		listed, text := f.lastListed(), f.Status(f.t.Context()).Backup.Text
		if !strings.Contains(listed.Gaps(), "STANDARD_IA") || !strings.Contains(text, "STANDARD_IA") || len(listed.Needs) != 1 {
			f.t.Errorf("the round is listed as %+v, and the status says %q", listed, text)
		}
		if _, err := f.AssignBucket(f.t.Context(), "GLACIER=cloud/backup/cold", ""); !errs.Is(err, errs.InvalidArgument) {
			f.t.Errorf("a class that the backup copies joins that bucket with %v, want InvalidArgument", err)
		}
		f.schedule(30)
		f.provider.remove("cold/")
		f.wantContents(f.state().Backup.Name, f.want)
	})
}

func TestPlansNameTheDownloadsAndAnArchiveNeedsNone(t *testing.T) {
	withBackup(t, func(f *fixture) {
		incompressible := make([]byte, 5000)
		_, _ = f.random.Read(incompressible) // never fails
		f.must(f.bucket.PutInClass(f.t.Context(), "archive", storage.DeepArchive, incompressible))
		f.putCold("readable")
		time.Sleep(time.Minute)
		reads := f.countReads("/deep/data/", 0)
		for assign, want := range map[string]int64{"DEEP_ARCHIVE=cloud/backup/deep": 0, "STANDARD_IA=cloud/backup/cold": 5000} {
			plan, err := f.AssignBucket(f.t.Context(), assign, "")
			if f.must(err); plan.Moves[0].DownloadBytes != want {
				f.t.Errorf("the plan for %s is %+v, want a download of %d bytes", assign, plan.Moves, want)
			}
		}
		wait.Until(f.t, time.Hour, "both moves", func() bool { return len(f.chunksOf("archive"))+len(f.chunksOf("readable")) == 0 })
		if reads.Load() > 0 {
			f.t.Errorf("the archive was read %d times", reads.Load())
		}
		wantPlan := func(bytes, retrievals int64, without ...storage.StorageClass) {
			plan, err := f.PlanBackup(f.t.Context(), f.repo.Location, offsite.Schedule{Every: day, KeepDays: 30, Without: without}, 0)
			if f.must(err); plan.DownloadBytes != bytes || plan.Retrievals != retrievals {
				f.t.Errorf("without %q, the plan is %+v, want %d bytes and %d retrievals", without, plan, bytes, retrievals)
			}
		}
		wantPlan(2*5000, 1)
		wantPlan(5000, 0, storage.DeepArchive)
		f.round()
		wantPlan(0, 0)
	})
}

func TestPlanCountsOnlyTheDataOfTiersThatTheBackupLacks(t *testing.T) {
	withBackup(t, func(f *fixture) {
		wantPlan := func(when string, bytes int64, rough bool) {
			t.Helper()
			plan, err := f.PlanBackup(f.t.Context(), f.repo.Location, offsite.Schedule{Every: day, KeepDays: 30}, time.Minute)
			if f.must(err); plan.DownloadBytes != bytes || plan.Rough != rough {
				f.t.Errorf("%s, the plan is %+v, want %d bytes, and %t for rough", when, plan, bytes, rough)
			}
		}
		f.putWanted("before")
		f.round()
		cold := f.assign("cold")
		f.putWanted("after")
		f.put("local", 5000)
		cold.until("the data", func(st *offsite.State) bool { return st.OnlyBytes == 2*5000 })
		time.Sleep(time.Minute) // for the counters
		files, reads := f.provider.names(""), f.countReads("/data/", 0)
		wantPlan("after a move of old and new data", 5000, false)
		if now := f.provider.names(""); len(now) != len(files) || reads.Load() > 0 {
			f.t.Errorf("the plan has read %d packs, and has changed the files from %q to %q", reads.Load(), files, now)
		}
		f.countReads("/backup/rounds/", http.StatusServiceUnavailable)
		wantPlan("while the last round is unreadable", 2*5000, true)
		f.countReads("/data/", 0)
		f.round()
		wantPlan("after a round", 0, false)
		f.delete("before")
		f.putWanted("next")
		wait.Until(f.t, time.Hour, "the move", func() bool { return len(f.chunksOf("next")) == 0 })
		wantPlan("with new data in the place of deleted data", 5000, false)
	})
}

func TestLeaseOfARestoredStoreExpiresAndDoesNotConcernTheOriginal(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.schedule(1)
		f.put("key", 5000)
		m, err := f.repo.Manifest(f.t.Context(), f.round().Name)
		f.must(err)
		f.must(f.repo.PutManifest(f.t.Context(), &repository.Manifest{
			Name:   repository.RoundName{Writer: repository.NewWriter(), Number: 1, Kind: repository.Lease, KeepDays: 90},
			Pinned: repository.EncodePackUses(m.Packs()[f.repo.Key.ID].All()),
		}))
		f.delete("key")
		for _, want := range []int{1, 1, 0} {
			f.roundAfter(20 * day)
			f.roundAfter(20 * day)
			if packs := f.provider.names("data/"); len(packs) != want || len(f.state().Others) > 0 {
				f.t.Fatalf("the packs are %q, want %d; the other writers are %v", packs, want, f.state().Others)
			}
		}
	})
}
