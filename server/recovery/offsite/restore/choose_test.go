package restore

import (
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/offsite/repository"
)

func TestNewestBackupIsChosenUnlessTwoWritersOverlap(t *testing.T) {
	began := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name      string
		manifests string // WRITER:KIND, one for each hour
		before    int    // hour; 0: none
		want      uint64 // hour; 0: the choice is refused
	}{
		{"newest", "a:backup a:backup a:checkpoint", 0, 2},
		{"by time", "a:backup a:backup a:backup", 2, 2},
		{"a backup before a tier", "a:backup a:tier", 0, 1},
		{"only tiers", "a:tier a:tier a:pin", 0, 2},
		{"no complete round", "a:checkpoint", 0, 0},
		{"a successor", "a:backup b:hold b:backup", 0, 3},
		{"an unconfirmed restore", "a:backup b:hold a:backup", 0, 3},
		{"the original has continued", "a:backup b:hold a:backup b:backup", 0, 0},
		{"a clone", "a:backup b:backup a:backup", 0, 0},
		{"a forgotten clone", "a:backup b:backup a:backup b:forgotten", 0, 3},
	} {
		var all repository.Rounds
		for i, manifest := range strings.Fields(c.manifests) {
			name := repository.RoundName{
				Writer: repository.Writer{manifest[0]}, Number: uint64(i + 1), Kind: repository.Kind(manifest[2:]), KeepDays: 30,
			}
			all = append(all, repository.Round{RoundName: name, Written: began.Add(time.Duration(i+1) * time.Hour)})
		}
		var before time.Time
		if c.before != 0 {
			before = began.Add(time.Duration(c.before) * time.Hour)
		}
		if got, err := choose(all, "", before); got.Number != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got round %d and error %v, want round %d", c.name, got.Number, err, c.want)
		}
	}
}
