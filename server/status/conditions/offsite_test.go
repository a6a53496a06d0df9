package conditions

import (
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
)

func TestOffsiteFaultGivesOneWarning(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	ago := func(hours int) time.Time { return now.Add(-time.Duration(hours) * time.Hour) }
	type bucket = status.OffsiteBucket
	failure := &status.OffsiteFailure{Since: ago(3), At: now, Why: "the site is full"}
	running := &status.RoundProgress{Began: ago(99)}
	for name, c := range map[string]struct {
		age        int // of the backup, in hours
		change     func(*bucket)
		conditions string
		warning    string
	}{
		"within the grace":  {29, func(*bucket) {}, "", ""},
		"late":              {31, func(*bucket) {}, "backup-late", "No round is running"},
		"clock was ahead":   {-8000, func(*bucket) {}, "backup-late", "No round is running"},
		"late while held":   {31, func(b *bucket) { b.Held = true }, "backup-late", "'cairn confirm'"},
		"late and failing":  {31, func(b *bucket) { b.RoundFailure = failure }, "offsite-failing backup-late", "the site is full"},
		"stopped":           {99, func(b *bucket) { b.Schedule, b.InUse, b.RoundFailure = nil, false, failure }, "", ""},
		"started again":     {99, func(b *bucket) { b.Schedule.Since = ago(1) }, "", ""},
		"long first round":  {0, func(b *bucket) { b.Backup, b.Running = nil, running }, "backup-late", "running for"},
		"rule and no moves": {1, func(b *bucket) { b.Policy.Expiry, b.MoveFailure = "rule-id=x", failure }, "offsite-expires", "rule-id=x"},
		"tier is down":      {1, func(b *bucket) { b.Backup.Absent, b.Backup.Uncopied = 1, 1 }, "backup-incomplete", "bucket of a tier"},
		"never began":       {0, func(b *bucket) { b.Backup = nil }, "backup-late", "No round is running"},
		"everything fails":  {1, func(b *bucket) { b.ReadFailure, b.RoundFailure = failure, failure }, "offsite-failing", "Clients get 503"},
		"old failed read":   {1, func(b *bucket) { b.ReadFailure = &status.OffsiteFailure{At: ago(2)} }, "", ""},
		"pruning fails":     {1, func(b *bucket) { b.PruneFailure = failure }, "offsite-failing", "cannot be deleted"},
		"unreadable data":   {1, func(b *bucket) { b.Backup.Absent = 1 }, "backup-incomplete", "incomplete"},
		"lost only copy":    {1, func(b *bucket) { b.LostPacks, b.OnlyBytes = 1, 1 }, "offsite-lost", "Data in cloud/b is lost"},
	} {
		b := bucket{
			Location: "cloud/b", InUse: true, Schedule: &status.BackupSchedule{EverySeconds: 24 * 3600, Since: ago(9000)},
			Backup: &status.Round{Began: ago(c.age), Ended: ago(c.age)},
		}
		c.change(&b)
		all, warnings := Report(View{Status: &status.Status{Offsite: []bucket{b}}, Now: now})
		var names []string
		for _, found := range all {
			names = append(names, found.Name)
		}
		if !slices.Equal(names, strings.Fields(c.conditions)) || len(warnings) != min(1, len(names)) ||
			!strings.Contains(strings.Join(warnings, ""), c.warning) {
			t.Errorf("%s: want %q and one warning with %q, got %q and %q", name, c.conditions, c.warning, names, warnings)
		}
	}
}
