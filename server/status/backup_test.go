package status

import (
	"testing"
	"time"
)

func TestRoundIsCompleteOnlyIfItLacksNothing(t *testing.T) {
	for want, change := range map[string]func(*Round){
		"complete":                       func(*Round) {},
		"complete; expired":              func(r *Round) { r.Expired = true },
		"complete; less than half of r1": func(r *Round) { r.Fuller = &FullerRound{Name: "r1"} },
		"not opened":                     func(r *Round) { r.Began = time.Time{} },
		"unreadable: damaged":            func(r *Round) { r.Unreadable = "damaged" },
		"has only the data of the tier":  func(r *Round) { r.Kind = "tier" },
		"needs data in a/b":              func(r *Round) { r.Needs = []string{"a/b"} },

		"needs data in a/b, which could not be checked":             func(r *Round) { r.Unchecked = []string{"a/b"} },
		"lacks the data of 2 objects that could not be read":        func(r *Round) { r.Absent = 2 },
		"lacks the data of 1 object that the import has not copied": func(r *Round) { r.Importing = 1 },
		"lacks the deleted KMS key of 2 objects":                    func(r *Round) { r.Keyless = 2 },
		"lacks 1 data file that the provider has lost":              func(r *Round) { r.LostPacks = 1 },
		"lacks the data of GLACIER, which is left out":              func(r *Round) { r.Without = []string{"GLACIER"} },

		"has only the data of the tier, and lacks 1 data file that the provider has lost": func(r *Round) { r.Kind, r.LostPacks = "tier", 1 },
	} {
		r := Round{Kind: "backup", Began: time.Unix(1, 0)}
		change(&r)
		if got := r.Describe(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
