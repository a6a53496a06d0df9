package overview

import (
	"cairn/cluster"
	"cairn/storage"
)

// interruptedBytes returns the least space that interrupted writes take. Several nodes can report the same chunks.
func interruptedBytes(reports map[cluster.NodeID]*NodeReport) (sum int64) {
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
