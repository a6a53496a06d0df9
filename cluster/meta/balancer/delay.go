package balancer

import (
	"slices"
	"time"

	"cairn/storage/topology"
)

// near is the round trip up to which two nodes count as being in the same place.
const near = 5 * time.Millisecond

// requestMix describes the recent requests to a group.
type requestMix struct {
	From     map[topology.NodeID]float64 // requests by the node that received them from a client
	Requests float64                     // their sum
	Writes   float64                     // those that need a majority
}

// Delay returns the mean time that the network adds to a request if a node with the given round trips leads. voters has
// the node of each voter. It returns false if the node has no round trip to a majority.
func (d *requestMix) Delay(trips map[topology.NodeID]time.Duration, voters []topology.NodeID) (time.Duration, bool) {
	var reached []time.Duration
	for _, n := range voters {
		if trip, ok := trips[n]; ok {
			reached = append(reached, trip)
		}
	}
	if len(reached) <= len(voters)/2 {
		return 0, false
	}
	slices.Sort(reached)
	sum := d.Writes * float64(reached[len(voters)/2])
	for n, requests := range d.From {
		trip, ok := trips[n]
		if !ok {
			trip = reached[len(reached)-1]
		}
		sum += requests * float64(trip)
	}
	return time.Duration(sum / d.Requests), true
}

// mayGetLeader reports whether a node with a delay may get a group for a reason other than distance. best is the lowest
// delay of any node.
func mayGetLeader(delay, best time.Duration) bool { return delay <= best+max(near, best/4) }

// mustPassLeader reports whether such a node should hand the group to the best one. The gap to mayGetLeader keeps
// distance from undoing what load has done.
func mustPassLeader(delay, best time.Duration) bool { return delay > best+max(2*near, best/2) }
