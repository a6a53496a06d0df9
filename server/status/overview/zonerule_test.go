package overview

import (
	"testing"
	"time"

	"cairn/storage/placement"
)

// TestZoneRuleWhileAZoneJoins: the old placement groups do not violate the zone rule while better ones are being
// created, but they do later.
func TestZoneRuleWhileAZoneJoins(t *testing.T) {
	var p ZoneRuleTracker
	now := time.Unix(1000, 0)
	bad := &placement.Report{Summary: "zone proof FAILS", Violations: []string{"placement group 1"}}
	for _, x := range []struct {
		after    time.Duration
		report   *placement.Report
		violated bool
	}{{0, bad, false}, {time.Minute, bad, false}, {10 * time.Second, &placement.Report{OK: true}, false}, {time.Hour, bad, false}, {zoneRuleGracePeriod, bad, true}, {time.Second, bad, true}} {
		now = now.Add(x.after)
		if got := p.Status(x.report, now); (len(got.Violations) > 0) != x.violated || got.OK != x.report.OK {
			t.Errorf("after %v: %+v", x.after, got)
		}
	}
}
