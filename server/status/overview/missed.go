package overview

import (
	"slices"

	"cairn/cluster/plan"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// DiscountMissedShards keeps the shards of drives that are down or being rebuilt from counting twice: once with their
// drives, and once in the repair queue. That needs a worker's word on every range. For later rows, see missedIn.
func (e *Evidence) DiscountMissedShards(reports map[topology.NodeID]*NodeReport) {
	t, absent := e.Topology, 0
	for _, pg := range t.PGs {
		absent = max(absent, absentShards(t, &pg))
	}
	if absent == 0 || e.MissedShards == 0 || e.MissedShards >= placement.ShardsMax {
		return
	}
	var examined []topology.GroupID
	missed, failure := max(0, e.MissedShards-absent), repair.LatestFailureMS(t)
	for _, l := range reports {
		if missed = max(missed, l.Missed.OnWorking); l.Missed.AfterMS >= failure {
			examined = append(examined, l.Missed.Ranges...)
		}
	}
	for id := range t.Groups {
		if id != topology.SystemGroup && !t.Merged(id) && !slices.Contains(examined, id) {
			return
		}
	}
	e.MissedOnWorking, e.QueueExamined = missed, true
}

// absentShards returns the number of positions of a group whose drives are down or being rebuilt.
func absentShards(t *topology.Topology, pg *topology.PG) (n int) {
	for i, id := range pg.Drives {
		if _, previous := placement.DriveAt(pg, i); !plan.IsUp(t, id) || (pg.DirtySince[i] != 0 && !plan.IsUp(t, previous)) {
			n++
		}
	}
	return n
}

// missedIn returns the most shards that a chunk of a group may lack on the drives that count. Of a row that no worker
// has tried yet, it is only known that its write has left one spare shard if the drives allow it (placement.Quorum).
func (j *judge) missedIn(pg *topology.PG) int {
	if !j.QueueExamined {
		return j.MissedShards
	}
	untried := int(pg.Scheme.M) - absentShards(j.Topology, pg) - 1
	if !j.status.Redundancy.RepairMore {
		untried = min(untried, j.MissedShards)
	}
	return max(j.MissedOnWorking, untried)
}
