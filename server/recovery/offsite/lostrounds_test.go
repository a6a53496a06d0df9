package offsite_test

import (
	"maps"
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

func TestRoundsOfAStoppedBackupMayBeDeleted(t *testing.T) {
	withBackup(t, func(f *fixture) {
		f.must(f.Offsite.StopBackup(f.t.Context()))
		f.provider.remove("")
		time.Sleep(time.Second)
		f.must(f.Offsite.StartBackup(f.t.Context(), f.repo.Key.ID, offsite.Schedule{Every: day, KeepDays: 30}))
		f.round()
		f.wantLostRounds(false)
	})
}
