package controller

import (
	"maps"
	"time"

	"cairn/cluster"
)

// sighting is the latest call of a machine that uses the name of a node.
type sighting struct {
	addresses []string
	at        time.Time
}

func (s sighting) latest() sighting { return s }

// recentAddresses deletes the machines that have not called within a period, and returns the addresses of the others.
func recentAddresses[M interface{ latest() sighting }](machines map[cluster.NodeID]M, period time.Duration) map[cluster.NodeID][]string {
	maps.DeleteFunc(machines, func(_ cluster.NodeID, m M) bool { return time.Since(m.latest().at) > period })
	all := map[cluster.NodeID][]string{}
	for id, m := range machines {
		all[id] = m.latest().addresses
	}
	return all
}
