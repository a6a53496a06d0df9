//go:build integration

package integration

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage/repair"
	"cairn/test/testkit/tier"
)

func TestLateScrubIsReportedUntilItEnds(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fill()
		wantLate := func(want bool) {
			s.Helper()
			st := s.Status(s.Context())
			if late := slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.Name == "check-late" }); late != want {
				s.Errorf("late: %v, want %v: %+v", late, want, st.Redundancy.Walks)
			}
			var text strings.Builder
			if show.Status(&text, &st, time.Now()); strings.Contains(text.String(), "The scrub of node") != want {
				s.Errorf("want a warning: %v\n%s", want, &text)
			}
		}
		ctx, cancel := context.WithTimeout(s.Context(), time.Millisecond)
		defer cancel()
		_, _, _ = s.Repair.Scrub.Step(ctx)
		wantLate(false)
		s.close()
		time.Sleep(repair.ScrubPassEvery + time.Hour)
		s.open(false)
		wantLate(true)
		s.step(s.Repair.Scrub)
		wantLate(false)
	})
}
