package offsite_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	testtier "cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// coldTier is a prefix in the bucket of the backup, which has or had the class STANDARD_IA.
type coldTier struct {
	*repository.Repository
	f *fixture
}

func (f *fixture) assign(prefix string) coldTier {
	f.t.Helper()
	_, err := f.AssignBucket(f.t.Context(), "STANDARD_IA=cloud/backup/"+prefix, "")
	f.must(err)
	all, err := f.Offsite.Attachments(f.t.Context())
	f.must(err)
	repo, err := f.Offsite.Open(f.t.Context(), tier.AttachmentOf(all, storage.StandardIA).ID)
	f.must(err)
	return coldTier{repo, f}
}

func (c coldTier) state() *offsite.State {
	c.f.t.Helper()
	st, err := c.f.Offsite.State(c.f.t.Context(), c.Key.ID)
	c.f.must(err)
	return st
}

func (c coldTier) until(what string, holds func(*offsite.State) bool) {
	c.f.t.Helper()
	if !wait.Poll(time.Hour, time.Second, func() bool { return holds(c.state()) }) {
		c.f.t.Fatalf("want %s in %s, got %+v", what, c.Location, c.state())
	}
}

func hasData(st *offsite.State) bool { return st.OnlyBytes > 0 }

func (f *fixture) putCold(key string) {
	f.t.Helper()
	f.must(f.bucket.PutInClass(f.t.Context(), key, storage.StandardIA, make([]byte, 5000)))
}

// leaveOutCold makes the backup only name the data in tiers.
func (f *fixture) leaveOutCold() { f.schedule(30, storage.StandardIA) }

func (f *fixture) schedule(keepDays int, without ...storage.StorageClass) {
	f.t.Helper()
	f.must(f.Offsite.StartBackup(f.t.Context(), f.repo.Key.ID, offsite.Schedule{Every: day, KeepDays: keepDays, Without: without}))
	f.round()
}

func (f *fixture) rejectPuts(folder string) {
	f.provider.reject(func(r *http.Request) int {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, folder) {
			return http.StatusForbidden
		}
		return 0
	})
}

func TestBucketThatTheStoreHasLeftGetsNoWrites(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.leaveOutCold()
		f.putCold("key")
		old := f.assign("old")
		old.until("the data", hasData)
		f.round()
		f.rejectPuts("/new/data/")
		f.assign("new")
		f.provider.takePuts("")
		f.skip(day)
		if summary := f.round(); summary.UploadedBytes != 0 || !hasData(old.state()) {
			f.t.Errorf("the backup has copied %d bytes that are still in the old tier: %+v", summary.UploadedBytes, old.state())
		}
		f.provider.reject(nil)
		old.until("no data", func(st *offsite.State) bool { return !hasData(st) })
		f.skip(day)
		if puts := f.provider.takePuts("old/"); puts != 0 {
			f.t.Errorf("%d files were written to the old tier", puts)
		}
	})
}

func TestRoundsThatNeedAFormerTierSaySo(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.leaveOutCold()
		f.putCold("key")
		old := f.assign("old")
		old.until("the data", hasData)
		needy := f.round().Name.Label()
		f.assign("new")
		old.until("no data", func(st *offsite.State) bool { return !hasData(st) })
		f.round()
		if text := f.Status(f.t.Context()).Backup.Text; !strings.Contains(text, "Rounds in cloud/backup still need cloud/backup/old.") {
			f.t.Errorf("the status says %q", text)
		}
		f.provider.reject(func(r *http.Request) int {
			if strings.HasPrefix(r.URL.Query().Get("prefix"), "old/") {
				return http.StatusNotFound
			}
			return 0
		})
		lists, err := f.Offsite.ListRounds(f.t.Context())
		f.must(err)
		isUnchecked := func(r status.Round) bool { return r.Name == needy && len(r.Unchecked) == 1 }
		if !slices.ContainsFunc(lists, func(l status.BucketRounds) bool { return slices.ContainsFunc(l.Rounds, isUnchecked) }) {
			f.t.Errorf("the list does not say that round %s needs the old tier: %+v", needy, lists)
		}
		if notes := fmt.Sprint(f.verify().Notes); !strings.Contains(notes, needy+" needs data in cloud/backup/old, which cannot be listed") {
			f.t.Errorf("without the old tier, the verification notes %q", notes)
		}
		f.provider.reject(nil)
		f.provider.remove("old/data/")
		if problems := fmt.Sprint(f.verify().Problems); !strings.Contains(problems, needy+" cannot be restored completely") {
			f.t.Errorf("without the files of the old tier, the verification finds %q", problems)
		}
	})
}

func (f *fixture) wantStatusToName(location string, want bool) {
	f.t.Helper()
	if text := f.Status(f.t.Context()).Backup.Text; strings.Contains(text, location) != want {
		f.t.Errorf("want %t for %s in the status, got %q", want, location, text)
	}
}

func TestFormerTierIsNamedUntilTheLastRoundWithItsDataIsDeleted(t *testing.T) {
	testtier.Integration(t)
	keep := func(f *fixture, days int) { f.schedule(days, storage.StandardIA) }
	for name, c := range map[string]struct {
		change  func(*fixture)
		expires bool
	}{
		"shorter retention": {func(f *fixture) { keep(f, 1) }, true},
		"stopped":           {func(f *fixture) { f.must(f.Offsite.StopBackup(f.t.Context())) }, false},
		"moved": {func(f *fixture) {
			next, err := f.Offsite.Attach(f.t.Context(), repository.Location{Site: "cloud", Bucket: "backup", Prefix: "next/"}, "")
			f.must(err)
			f.must(f.Offsite.StartBackup(f.t.Context(), next.ID, offsite.Schedule{Every: day, KeepDays: 1}))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.putCold("key")
				old := f.assign("old")
				old.until("the data", hasData)
				keep(f, 90)
				c.change(f)
				f.assign("new")
				old.until("no data", func(st *offsite.State) bool { return !hasData(st) })
				f.skip(day)
				f.skip(60 * day)
				f.wantStatusToName("cloud/backup/old", true)
				f.skip(60 * day)
				f.wantStatusToName("cloud/backup/old", !c.expires)
			})
		})
	}
}

func (f *fixture) verify() *status.Report {
	f.t.Helper()
	v, report := &offsite.Verification{Service: f.Offsite}, &status.Report{}
	f.must(v.Load(f.t.Context()))
	v.Run(f.t.Context(), report)
	return report
}

func TestLocalCopyStaysIfItsPackIsLostBeforeTheRound(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.leaveOutCold()
		cold := f.assign("cold")
		cold.until("a round", func(st *offsite.State) bool { return st.Last != nil })
		f.rejectPuts("/cold/rounds/")
		f.putCold("key")
		cold.until("a failed round", func(st *offsite.State) bool { return st.RoundFailure != nil })
		f.provider.remove("cold/data/")
		f.provider.reject(nil)
		cold.until("a lost pack", func(st *offsite.State) bool { return st.LostPacks == 1 })
		removed := func() bool { return f.Garbage.Stats().ChunksRemoved > 0 }
		if wait.Poll(2*time.Minute, time.Second, removed) {
			f.t.Fatal("the only copy was removed")
		}
		f.delete("key")
		f.skip(day)
		wait.Until(f.t, time.Hour, "the removal of the deleted object's copy", removed)
	})
}

func TestLossInATierIsRecordedByWhateverMeetsIt(t *testing.T) {
	for name, notice := range map[string]func(*fixture){
		"backup": func(f *fixture) {
			if totals := f.round().Totals; totals.LostPacks != 1 {
				f.t.Errorf("the backup has %+v, want a lost pack", totals)
			}
		},
		"read": func(f *fixture) {
			if _, err := f.bucket.Get(f.t.Context(), "key"); err == nil {
				f.t.Error("the object is readable")
			}
		},
		"verification": func(f *fixture) { f.verify() },
	} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.putCold("key")
				cold := f.assign("cold")
				cold.until("the data", hasData)
				f.provider.remove("cold/data/")
				notice(f)
				cold.until("a lost pack", func(st *offsite.State) bool { return st.LostPacks == 1 })
			})
		})
	}
}

func TestDamageThatAReadFindsCountsUntilTheFileIsPutBack(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.putCold("key")
		cold := f.assign("cold")
		cold.until("the data", hasData)
		pack := f.provider.names("cold/data/")[0]
		flip := func() { f.provider.with(func() { f.provider.files[pack].data[0] ^= 1 }) }
		flip()
		if _, err := f.bucket.Get(f.t.Context(), "key"); !errs.Is(err, errs.Unavailable) {
			f.t.Errorf("the read returns %v, want Unavailable", err)
		}
		cold.until("a lost pack", func(st *offsite.State) bool { return st.LostPacks == 1 })
		flip()
		f.skip(day)
		cold.until("no lost pack", func(st *offsite.State) bool { return st.LostPacks == 0 })
	})
}

func TestTrickleIntoATierWritesFewRoundsAndKeepsOneADay(t *testing.T) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		cold := f.assign("cold")
		for i := range 20 {
			f.putCold(fmt.Sprint("key", i))
			time.Sleep(time.Minute)
		}
		listed, err := cold.Rounds(f.t.Context())
		f.must(err)
		long := slices.DeleteFunc(slices.Clone(listed), func(r repository.Round) bool { return r.KeepDays < offsite.DefaultKeepDays })
		if len(listed) > 12 || len(long) != 1 {
			f.t.Errorf("the tier has the rounds %v, want at most 12, and only one with the full retention", listed)
		}
		f.skip(day)
		cold.until("all data in a round", func(st *offsite.State) bool { return st.OnlyBytes == 20*5000 })
	})
}

func TestBackupRoundReportsThatTheBucketOfATierWasDeleted(t *testing.T) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		f.putCold("key")
		cold := f.assign("cold")
		cold.until("the data", hasData)
		f.provider.with(func() {
			f.provider.serves = func(w http.ResponseWriter, r *http.Request) bool {
				isCold := strings.Contains(r.URL.Path+r.URL.Query().Get("prefix"), "cold/")
				if isCold {
					http.Error(w, "<Error><Code>NoSuchBucket</Code></Error>", http.StatusNotFound)
				}
				return isCold
			}
		})
		if round := f.round(); round.Totals.LostPacks != 1 {
			f.t.Errorf("the round counts %d lost files, want 1", round.Totals.LostPacks)
		}
		cold.until("a lost pack", func(st *offsite.State) bool { return st.LostPacks == 1 })
	})
}

func TestFormerTierIsInUseUntilTheNewOneHasARoundWithItsData(t *testing.T) {
	testtier.Integration(t)
	withBackup(t, func(f *fixture) {
		f.must(f.Offsite.StopBackup(f.t.Context()))
		f.putCold("key")
		f.assign("old").until("the data", hasData)
		f.provider.reject(func(r *http.Request) int {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/new/rounds/") && len(f.provider.names("new/data/")) > 0 {
				return http.StatusForbidden
			}
			return 0
		})
		isUsed := func() bool {
			used, err := f.Offsite.AtSite(f.t.Context(), "cloud")
			f.must(err)
			return slices.ContainsFunc(used, func(a *offsite.Attachment) bool { return a.Location.Prefix == "old/" })
		}
		next := f.assign("new")
		next.until("a failed round", func(st *offsite.State) bool { return st.RoundFailure != nil })
		if time.Sleep(5 * time.Minute); !isUsed() {
			f.t.Fatal("the store has released the only bucket from which the object can be restored")
		}
		f.provider.reject(nil)
		wait.Until(f.t, time.Hour, "the release of the former tier", func() bool { return !isUsed() })
		next.until("the data", hasData)
	})
}
