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
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	testtier "cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func (f *fixture) hasCondition(name string) bool {
	return slices.ContainsFunc(f.Status(f.t.Context()).Conditions, func(c status.Condition) bool { return c.Name == name })
}

func (f *fixture) wantCondition(name string, want bool, when string) {
	f.t.Helper()
	if f.hasCondition(name) != want {
		f.t.Errorf("%s, want %t for %s, got %q", when, want, name, f.Status(f.t.Context()).Warnings)
	}
}

func TestWeakenedBackupIsReportedForAWeekOrUntilItIsUndone(t *testing.T) {
	start := func(f *fixture, id repository.ID, plan offsite.Schedule) {
		f.must(f.Offsite.StartBackup(f.t.Context(), id, plan))
	}
	for name, weaken := range map[string]func(*fixture){
		"stopped":           func(f *fixture) { f.must(f.Offsite.StopBackup(f.t.Context())) },
		"shorter retention": func(f *fixture) { f.schedule(29) },
		"shorter and back half the way": func(f *fixture) {
			f.schedule(1)
			f.schedule(20)
			f.schedule(19)
			f.schedule(20)
		},
		"stopped and started with less": func(f *fixture) {
			f.must(f.Offsite.StopBackup(f.t.Context()))
			f.schedule(1)
		},
		"longer interval": func(f *fixture) { start(f, f.repo.Key.ID, offsite.Schedule{Every: 999 * day, KeepDays: 30}) },
		"class left out":  func(f *fixture) { f.schedule(30, storage.Glacier) },
		"another bucket": func(f *fixture) {
			next, err := f.Offsite.Attach(f.t.Context(), repository.Location{Site: "cloud", Bucket: "backup", Prefix: "next/"}, "")
			f.must(err)
			start(f, next.ID, offsite.Schedule{Every: day, KeepDays: 30})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.schedule(30)
				f.wantCondition("backup-changed", false, "after a start with the same settings")
				weaken(f)
				f.wantCondition("backup-changed", true, "after the change")
				f.schedule(30)
				if name != "another bucket" { // which has got the data meanwhile
					f.wantCondition("backup-changed", false, "after it was undone")
				}
				weaken(f)
				f.skip(6 * day)
				f.wantCondition("backup-changed", true, "after six days")
				f.skip(day)
				f.wantCondition("backup-changed", false, "after a week")
			})
		})
	}
}

// changes returns what backup-changed says about each bucket, and the time of the latest change.
func (f *fixture) changes() (texts map[string]string, latest time.Time) {
	texts = map[string]string{}
	for _, c := range f.Status(f.t.Context()).Conditions {
		if c.Name != "backup-changed" {
			continue
		}
		texts[c.Subject] = c.Text
		if c.Since.After(latest) {
			latest = *c.Since
		}
	}
	return texts, latest
}

func TestEachChangeOfTheBackupIsDatedAndNamesTheRightBucket(t *testing.T) {
	withBackup(t, func(f *fixture) {
		other, err := f.Offsite.Attach(f.t.Context(), repository.Location{Site: "cloud", Bucket: "backup", Prefix: "other/"}, "")
		f.must(err)
		stop := func() { f.must(f.Offsite.StopBackup(f.t.Context())) }
		redirect := func() {
			f.must(f.Offsite.StartBackup(f.t.Context(), other.ID, offsite.Schedule{Every: day, KeepDays: 30}))
		}
		replaced := "was replaced by one to " + other.Location.String()
		var before time.Time
		for _, step := range []struct {
			change func()
			want   string
		}{
			{stop, "It was stopped."},
			{func() { f.schedule(1) }, "It keeps new rounds for 1 day instead of 30."},
			{stop, "It was stopped."},
			{redirect, "It " + replaced + "."},
			{func() { f.schedule(30) }, "It " + replaced + " until "},
			{stop, "It was stopped, and " + replaced + " until "},
		} {
			f.skip(time.Hour)
			step.change()
			texts, at := f.changes()
			if len(texts) != 1 || !strings.HasPrefix(texts[f.repo.Location.String()], step.want) || !at.After(before) {
				f.t.Errorf("got %q at %s, want only %q for %s, after %s", texts, at, step.want, f.repo.Location, before)
			}
			before = at
		}
	})
}

func TestAnotherEndpointIsReportedEvenIfItHasTheRounds(t *testing.T) {
	withBackup(t, func(f *fixture) {
		cloud, err := f.Sites.Get(f.t.Context(), "cloud")
		f.must(err)
		cloud.Endpoint = "http://elsewhere"
		f.must(f.Sites.Put(f.t.Context(), cloud, true))
		f.round()
		f.wantCondition("backup-changed", true, "after a round there")
	})
}

func TestAddedPassphrasesAreReportedAndNeverDisplaceAnEarlierOne(t *testing.T) {
	testtier.CI(t)
	withBackup(t, func(f *fixture) {
		var err error
		for i := 0; i < 40 && err == nil; i++ {
			_, err = f.Offsite.Attach(f.t.Context(), f.repo.Location, fmt.Sprint("passphrase number ", i))
		}
		if !errs.Is(err, errs.InvalidState) {
			f.t.Errorf("the last passphrase is added with %v, want InvalidState", err)
		}
		f.wantCondition("backup-changed", true, "with more passphrases")
		before := len(f.provider.names("keys/"))
		f.provider.remove("keys/")
		f.round()
		_, _, err = f.repo.Open(f.t.Context(), "passphrase number 0")
		if now := len(f.provider.names("keys/")); err != nil || now != before {
			f.t.Errorf("%d of %d key files are back, and the first passphrase gives %v", now, before, err)
		}
	})
}

func TestRoundWithLessThanHalfTheDataIsReportedWhileAFullerOneIsKept(t *testing.T) {
	for name, lose := range map[string]func(f *fixture, deleteSome func(n int)){
		"at once": func(_ *fixture, deleteSome func(int)) { deleteSome(6) },
		"slowly": func(f *fixture, deleteSome func(int)) {
			for range 6 {
				deleteSome(1)
				f.round()
			}
		},
		"in two steps": func(f *fixture, deleteSome func(int)) {
			deleteSome(9)
			f.round()
			deleteSome(1)
		},
		"into a class that is left out": func(f *fixture, _ func(int)) {
			f.leaveOutCold()
			for key := range f.want {
				f.putCold(key)
			}
			f.assign("cold").until("the data", hasData)
		},
		"after a shorter retention": func(f *fixture, deleteSome func(int)) {
			f.schedule(1)
			deleteSome(10)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				for i := range 10 {
					f.put(fmt.Sprint("key", i), 5000)
				}
				f.round()
				f.wantCondition("backup-shrunk", false, "with all data")
				lose(f, func(n int) {
					for range n {
						f.delete(fmt.Sprint("key", len(f.want)-1))
					}
				})
				for range 3 {
					f.round()
					f.wantCondition("backup-shrunk", true, "within the retention")
					m, err := f.repo.Manifest(f.t.Context(), f.state().Backup.Name)
					if f.must(err); m.Fuller == nil || len(f.versionsOf(m.Fuller.Name)) < 9 {
						f.t.Fatalf("the round names %+v as the fuller one", m.Fuller)
					}
					f.skip(11 * day)
				}
				f.round()
				f.wantCondition("backup-shrunk", false, "after the retention")
			})
		})
	}
}

func TestStopEndsNoAlarmAboutTheRounds(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		f.round()
		f.delete("key")
		f.provider.remove("data/")
		f.round()
		f.must(f.Offsite.StopBackup(f.t.Context()))
		for _, want := range []bool{true, false} {
			f.skip(16 * day)
			f.wantCondition("backup-shrunk", want, "after the stop")
			f.wantCondition("backup-rounds-lost", want, "after the stop")
			if report := f.verify(); (len(report.Problems) > 0) != want || len(report.Notes) == 0 {
				f.t.Errorf("want %t for problems, and a note, got %+v", want, report)
			}
		}
	})
}

func TestFailedCheckOfTheKeyHidesNoExpiry(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.provider.with(func() {
			f.provider.serves = func(w http.ResponseWriter, r *http.Request) bool {
				w.Header().Set("X-Amz-Expiration", `expiry-date="Fri, 21 Dec 2040 00:00:00 GMT", rule-id="clean-up"`)
				w.Header().Set("X-Amz-Version-Id", "1")
				fails := r.URL.Query().Has("versionId")
				if fails {
					w.WriteHeader(http.StatusInternalServerError)
				}
				return fails
			}
		})
		f.round()
		f.wantCondition("offsite-expires", true, "with the rule")
	})
}

func TestExpiryRuleIsReportedForFilesThatExistAlready(t *testing.T) {
	for _, folder := range []string{"/backup/data/", "/backup/keys/", "/cold/data/", "/cold/rows/"} {
		t.Run(folder, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				f.putCold("key")
				f.assign("cold").until("the data", hasData)
				f.round()
				announces := func(expiry string) {
					f.provider.with(func() {
						f.provider.serves = func(w http.ResponseWriter, r *http.Request) bool {
							if strings.Contains(r.URL.Path, folder) {
								w.Header().Set("X-Amz-Expiration", expiry)
							}
							return false
						}
					})
					f.skip(day)
				}
				announces(`expiry-date="Fri, 21 Dec 2040 00:00:00 GMT", rule-id="clean-up"`)
				f.wantCondition("offsite-expires", true, "with the rule")
				f.putCold("next")
				if time.Sleep(5 * time.Minute); strings.Contains(folder, "cold") && len(f.chunksOf("next")) == 0 {
					f.t.Error("more data has moved to the tier")
				}
				announces("")
				f.wantCondition("offsite-expires", false, "without the rule")
				wait.Until(f.t, time.Hour, "the move", func() bool { return len(f.chunksOf("next")) == 0 })
			})
		})
	}
}
