package show

import (
	"strings"
	"testing"
	"time"

	"cairn/server/status"
)

func TestEventStatusCountsOnlyDeadLettersThatWait(t *testing.T) {
	events := status.Events{
		Targets: []status.EventLoad{{Target: "hooks", Kind: "webhook", Delivered: 700, Dead: 555, DeadKept: 44, Dropped: 9}},
		Buckets: []status.BucketLoad{{Bucket: "photos", Target: "hooks", Delivered: 700, Dead: 555, Dropped: 9}},
	}
	var out strings.Builder
	Events(&out, &events, time.Time{})
	got := strings.Join(strings.Fields(out.String()), " ")
	if !strings.Contains(got, "700 44 9") || strings.Contains(got, "555") {
		t.Errorf("got %q, want the 44 dead letters that wait, and not their total", got)
	}
}
