//go:build integration

package model

import (
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

func TestFiveYearsLeaveNothingBehind(t *testing.T) {
	tier.Release(t)
	for _, layout := range []string{"three-drives", "three-zones"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			short := Limits{"raft-log": 32} // by default, a log keeps some MiB of entries, whatever the size of the store
			r := runScript(Script{Sites: []SiteSetup{{"west", layout, newestFormat, true}}, Limits: short, Years: 5})
			if t.Log("\n" + strings.Join(r.trace, "\n")); len(r.failures) > 0 {
				t.Errorf("want no failure, got %v", r.failures[0].Failure)
			}
		})
	}
}
