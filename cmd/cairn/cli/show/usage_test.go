package show

import (
	"strings"
	"testing"

	"cairn/server/status"
)

func TestUsageShowsSavingsAndMarksEstimates(t *testing.T) {
	for want, c := range map[string]status.ClassUsage{
		" 100 B 300 B (75%) ":   {DriveBytes: 100, SavedBytes: 300},
		" ~100 B ~300 B (75%) ": {DriveBytes: 100, SavedBytes: 300, EstimatedBytes: 1},
		" 300 B -100 B (-50%) ": {DriveBytes: 300, SavedBytes: -100},
		" 900 B - - ":           {DriveBytes: 900, SavedBytes: -1},
	} {
		var out strings.Builder
		total := status.UsageTotal{Classes: []status.ClassUsage{c}}
		UsageTotal(&out, &total)
		UsageEstimates(&out, &total)
		got := strings.Join(strings.Fields(out.String()), " ")
		if !strings.Contains(got, want) || strings.Contains(got, "estimate") != (c.EstimatedBytes > 0) {
			t.Errorf("got %q, want %q, with an explanation only for ~", got, want)
		}
	}
}
