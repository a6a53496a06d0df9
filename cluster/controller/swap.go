package controller

import (
	"maps"
	"time"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/storage"
)

// swapWithin is how long a requested swap of voters may wait for its start. Later, the load may be different.
const swapWithin = 20 * time.Second

// wantedSwap is a requested swap of voters.
type wantedSwap struct {
	plan.Swap
	since time.Time
}

// MoveVoter asks to replace a voter of a group that is led here, or is about to be. It returns immediately. The request
// is dropped if the group needs other changes, or if its voters would be less spread out afterwards. If the leader
// changes in between, the next one removes any surplus voter.
func (c *Controller) MoveVoter(g cluster.GroupID, s plan.Swap) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.swaps, func(_ cluster.GroupID, w wantedSwap) bool { return time.Since(w.since) > replicaTimeout })
	c.mu.swaps[g] = wantedSwap{s, time.Now()}
}

// swap returns the swap that is requested for a group. If it is too late to start it, only From is set, which still
// selects the voter to remove.
func (c *Controller) swap(g cluster.GroupID) plan.Swap {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.mu.swaps[g]
	if time.Since(w.since) > swapWithin {
		return plan.Swap{From: w.From}
	}
	return w.Swap
}

// MayLead reports whether a drive of any node is fit to get the leader or a voter of a busy group.
func (c *Controller) MayLead(id storage.DriveID) bool {
	t := c.Topology()
	_, known := t.Drives[id]
	return known && c.mayLead(t, cluster.Replica{Drive: id, Voter: true})
}
