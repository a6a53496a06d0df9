package controller

import (
	"maps"
	"time"

	"cairn/storage/topology"
)

// sighting is the latest call of a machine that uses the name of a node.
type sighting struct {
	addresses []string
	at        time.Time
}

func (s sighting) latest() sighting { return s }

// recentAddresses deletes the machines that have not called within a period, and returns the addresses of the others.
func recentAddresses[M interface{ latest() sighting }](machines map[topology.NodeID]M, period time.Duration) map[topology.NodeID][]string {
	maps.DeleteFunc(machines, func(_ topology.NodeID, m M) bool { return time.Since(m.latest().at) > period })
	all := map[topology.NodeID][]string{}
	for id, m := range machines {
		all[id] = m.latest().addresses
	}
	return all
}
