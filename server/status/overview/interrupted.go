package overview

import (
	"cairn/storage"
	"cairn/storage/topology"
)

// interruptedBytes returns the least space that interrupted writes take. Several nodes can report the same chunks.
func interruptedBytes(reports map[topology.NodeID]*NodeReport) (sum int64) {
	most := map[storage.PGID]int64{}
	for _, l := range reports {
		for pg, bytes := range l.Interrupted {
			most[pg] = max(most[pg], bytes)
		}
	}
	for _, bytes := range most {
		sum += bytes
	}
	return sum
}
