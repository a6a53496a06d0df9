//go:build integration

package golden

import (
	"regexp"
	"testing"
)

// removal is a regular expression for a part of a record, and the text that replaces it.
type removal struct{ old, now string }

// removals returns, by file, what the table in CHANGELOG.md removes since the recorded release.
func removals() map[string][]removal {
	return map[string][]removal{}
}

// applyRemovals returns the text of a file of the record as it must hold now.
func applyRemovals(t *testing.T, file, text string) string {
	t.Helper()
	for _, r := range removals()[file] {
		old := regexp.MustCompile("(?m)" + r.old)
		if !old.MatchString(text) {
			t.Errorf("%s has no %s: delete that removal", file, r.old)
		}
		text = old.ReplaceAllString(text, r.now)
	}
	return text
}
