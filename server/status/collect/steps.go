package collect

import (
	"context"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/topology"
)

// retirable remembers whether 'cairn drive retire' would be accepted, because its plan is too expensive for every status.
type retirable struct {
	mu       sync.Mutex
	version  uint64 // of the topology
	at       time.Time
	accepted map[storage.DriveID]bool
}

// retirableAgeMax limits how long an answer counts while only the free space changes.
const retirableAgeMax = time.Minute

// markRetirable asks the plan of 'cairn drive retire' about the drives that should be retired. It plans for at most one
// drive, so the next status continues with the others.
func (c *Collector) markRetirable(ctx context.Context, t *topology.Topology, s *status.Status) {
	known, planned := &c.retirable, false
	for i := range s.Drives {
		d := &s.Drives[i]
		id := overview.DriveID(t, d.ID)
		if id.IsZero() || s.Unsure != "" || !conditions.ShouldRetire(d) {
			continue
		}
		known.mu.Lock()
		if known.version != t.Version || time.Since(known.at) > retirableAgeMax {
			known.version, known.at, known.accepted = t.Version, time.Now(), map[storage.DriveID]bool{}
		}
		answers := known.accepted
		accepted, ok := answers[id]
		known.mu.Unlock()
		if !ok && !planned {
			removal := []plan.Removal{plan.DriveRemoval(t.Drives[id])}
			accepted, planned = len(overview.PlanRemoval(t, s, c.Load(ctx, t, s.Drives), c.MetaVoters, removal).Refused) == 0, true
			known.mu.Lock()
			answers[id] = accepted
			known.mu.Unlock()
		}
		d.Retirable = accepted
	}
}
