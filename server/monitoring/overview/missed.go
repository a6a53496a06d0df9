package overview

import (
	"slices"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/storage/placement"
	"cairn/storage/repair"
)

// DiscountMissedShards keeps the shards of drives that are down or being rebuilt from counting twice: once with their
// drives, and once in the repair queue. That needs a worker's word on every range. Rows that it has not seen yet are
// seconds old, and count as lacking those drives first.
func (e *Evidence) DiscountMissedShards(reports map[cluster.NodeID]*NodeReport) {
	t, absent := e.Topology, 0
	for _, pg := range t.PGs {
		n := 0
		for i, id := range pg.Drives {
			if !plan.IsUp(t, id) || pg.DirtySince[i] != 0 && !plan.IsUp(t, pg.Previous[i]) {
				n++
			}
		}
		absent = max(absent, n)
	}
	if absent == 0 || e.MissedShards == 0 || e.MissedShards >= placement.ShardsMax {
		return
	}
	var examined []cluster.GroupID
	missed, failure := max(0, e.MissedShards-absent), repair.LatestFailureMS(t)
	for _, l := range reports {
		if missed = max(missed, l.Missed.OnWorking); l.Missed.AfterMS >= failure {
			examined = append(examined, l.Missed.Ranges...)
		}
	}
	for id := range t.Groups {
		if id != cluster.SystemGroup && !t.Merged(id) && !slices.Contains(examined, id) {
			return
		}
	}
	e.MissedShards, e.QueueExamined = missed, true
}
