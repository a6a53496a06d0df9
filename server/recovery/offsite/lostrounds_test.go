package offsite_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/offsite"
)

func (f *fixture) wantLostRounds(want bool) {
	f.t.Helper()
	s := f.Status(f.t.Context())
	warns := strings.Contains(strings.Join(s.Warnings, " "), "Rounds of the backup are missing in cloud/backup")
	if says := strings.Contains(s.Backup.Text, "missing"); warns != want || says != want {
		f.t.Errorf("want %t for lost rounds, got %q and the warnings %q", want, s.Backup.Text, s.Warnings)
	}
}

func TestLostRoundsAreReportedBeyondTheNextRound(t *testing.T) {
	for name, end := range map[string]func(f *fixture, saved map[string]fakeFile){
		"until they would have expired": func(f *fixture, _ map[string]fakeFile) { f.skip(31 * day) },
		"until they are put back": func(f *fixture, saved map[string]fakeFile) {
			f.provider.with(func() { maps.Copy(f.provider.files, saved) })
			f.round()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withBackup(t, func(f *fixture) {
				var saved map[string]fakeFile
				f.provider.with(func() { saved = maps.Clone(f.provider.files) })
				f.provider.remove("")
				f.round()
				f.round()
				f.wantLostRounds(true)
				end(f, saved)
				f.wantLostRounds(false)
			})
		})
	}
}

func TestAnyMissingFileOfAKeptRoundRaisesTheAlarmAndFailsTheVerification(t *testing.T) {
	for _, folder := range []string{"data/", "rows/", "rounds/"} {
		for _, later := range []int{0, 2} {
			t.Run(fmt.Sprint(folder, later), func(t *testing.T) {
				withBackup(t, func(f *fixture) {
					before := f.provider.names(folder)
					f.put("key", 5000)
					f.round()
					own := slices.DeleteFunc(f.provider.names(folder), func(name string) bool { return slices.Contains(before, name) })
					for range later {
						f.put("key", 5000)
						f.round()
					}
					f.wantLostRounds(false)
					f.provider.remove(own[0])
					f.round()
					f.round()
					f.wantLostRounds(true)
					if len(f.verify().Problems) == 0 {
						f.t.Error("the verification finds no problem")
					}
				})
			})
		}
	}
}

func TestPrunedRoundsAreNotReportedAsLost(t *testing.T) {
	withBackup(t, func(f *fixture) {
		for i := range 12 {
			f.must(f.Offsite.StartBackup(f.t.Context(), f.repo.Key.ID, offsite.Schedule{Every: day, KeepDays: []int{30, 2, 9}[i/4]}))
			f.put("key", 5000)
			f.skip(5 * day)
			f.wantLostRounds(false)
		}
		if problems := f.verify().Problems; len(problems) > 0 {
			f.t.Errorf("the verification finds %+v", problems)
		}
	})
}

func TestDamagedFileOfARoundIsReportedUntilItIsPutBack(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.put("key", 5000)
		f.round()
		pack := f.provider.names("data/")[0]
		f.flip(pack, 100)
		f.skip(day)
		f.wantLostRounds(true)
		f.flip(pack, 100)
		f.round()
		f.wantLostRounds(false)
	})
}

func TestStopAndStartHideNoLostRounds(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.must(f.Offsite.StopBackup(f.t.Context()))
		f.provider.remove("")
		time.Sleep(time.Second)
		f.schedule(30)
		f.wantLostRounds(true)
	})
}

func TestLossIsReportedForTheLongestRetention(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.schedule(365)
		f.schedule(1)
		f.skip(day)
		f.provider.remove("rounds/")
		f.round()
		f.skip(30 * day)
		f.wantLostRounds(true)
	})
}

func TestCompleteCopyOfTheBucketHasNoLostRounds(t *testing.T) {
	withBackup(t, func(f *fixture) {
		for range 5 {
			f.skip(10 * day)
		}
		f.provider.with(func() {
			for name, file := range f.provider.files {
				f.provider.files[name] = fakeFile{file.data, time.Now().Add(f.provider.ahead)}
			}
		})
		f.skip(day)
		f.wantLostRounds(false)
		if problems := f.verify().Problems; len(problems) > 0 {
			f.t.Errorf("the verification finds %+v", problems)
		}
	})
}

func TestRoundsOfABackupThatWasStoppedForAWeekMayBeDeleted(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.must(f.Offsite.StopBackup(f.t.Context()))
		f.provider.remove("")
		f.skip(7 * day)
		f.must(f.Offsite.StartBackup(f.t.Context(), f.repo.Key.ID, offsite.Schedule{Every: day, KeepDays: 30}))
		f.round()
		f.wantLostRounds(false)
	})
}
