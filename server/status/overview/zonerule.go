package overview

import (
	"sync"
	"time"

	"cairn/server/status"
	"cairn/storage/placement"
)

// zoneRuleGracePeriod is how long placement groups may survive fewer failures than the drives permit before this
// violates the zone rule. When a zone or drive joins, this is the case until better groups are created.
const zoneRuleGracePeriod = 2 * time.Minute

// ZoneRuleTracker remembers since when the zone rule has been violated. The zero value is ready to use.
type ZoneRuleTracker struct {
	sync.Mutex
	since time.Time
}

// Status returns a report for operators.
func (p *ZoneRuleTracker) Status(r *placement.Report, now time.Time) status.Proof {
	p.Lock()
	defer p.Unlock()
	out := status.Proof{OK: r.OK, Line: r.Summary, Violations: r.Violations}
	switch {
	case len(r.Violations) == 0:
		p.since = time.Time{}
		return out
	case p.since.IsZero():
		p.since = now
	}
	if now.Sub(p.since) < zoneRuleGracePeriod {
		out.Violations, out.Line = nil, "better placement groups are being created for the current drives"
	}
	return out
}
