package overview

import (
	"testing"
	"time"

	"cairn/server/status"
)

func TestBackupSentenceNamesWhatTheRoundLacks(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	began := now.Add(-5 * time.Hour)
	for want, round := range map[string]*status.Round{
		"There is no backup in c/b yet.":         nil,
		"The last backup in c/b is 5 hours old.": {Began: began},

		"The last backup in c/b is 5 hours old, and lacks the data of 2 objects that could not be read.":        {Began: began, Absent: 2},
		"The last backup in c/b is 5 hours old, and lacks the data of 1 object that the import has not copied.": {Began: began, Importing: 1},
		"The last backup in c/b is 5 hours old, and lacks 1 data file that the provider has lost.":              {Began: began, LostPacks: 1},
	} {
		buckets := []status.OffsiteBucket{{Location: "c/b", Schedule: &status.BackupSchedule{}, Backup: round}}
		if got := backupOf(buckets, now).Text; got != want {
			t.Errorf("want %q, got %q", want, got)
		}
	}
}

func TestProtectionNamesTheDataThatDependsOnProviders(t *testing.T) {
	s := status.Status{
		Protection: &status.Protection{Text: "Any one drive can fail."}, Plans: []status.Plan{{Class: "STANDARD"}, {Class: "GLACIER"}},
		Usage: status.Usage{Classes: []status.ClassUsage{{Class: "STANDARD", OffsiteBytes: 1 << 20}, {Class: "GLACIER", OffsiteBytes: 1 << 30}}},
	}
	buckets := []status.OffsiteBucket{{Location: "c/backup", OnlyBytes: 5 << 20}, {Location: "c/cold", Classes: []string{"GLACIER"}}}
	AddOffsite(buckets, Unfound{}, time.Now(), &s)
	const want = "Any one drive can fail. The data of GLACIER depends on the provider of c/cold. " +
		"Some data (1.0 MiB) still comes from c/backup, and depends on its provider."
	if s.Protection.Text != want || s.Plans[0].Offsite != "" || s.Plans[1].Offsite != "c/cold" {
		t.Errorf("want %q and a provider only for GLACIER, got %q and %+v", want, s.Protection.Text, s.Plans)
	}
}
