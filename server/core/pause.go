package core

import (
	"sync/atomic"

	"cairn/cluster/controller"
	"cairn/cluster/plan"
	"cairn/storage/topology"
)

// degradedOnly is the controller for resynchronization. While data movement is paused, only positions that lack
// redundancy must be filled.
type degradedOnly struct {
	*controller.Controller
	seen atomic.Pointer[[2]*topology.Topology] // the latest topology, and its urgent part
}

// Topology implements repair.Slots.
func (u *degradedOnly) Topology() *topology.Topology {
	t := u.Controller.Topology()
	if !t.Paused {
		return t
	}
	if s := u.seen.Load(); s != nil && s[0] == t {
		return s[1]
	}
	s := [2]*topology.Topology{t, plan.RepairTopology(t)}
	u.seen.Store(&s)
	return s[1]
}

// pauseLift pauses or resumes the worker that rewrites the data of placement groups that the store has outgrown.
func (c *Core) pauseLift(paused bool) {
	h := c.Runner.Handle(c.Repair.Reencoder.Name())
	switch {
	case h == nil:
	case paused:
		h.Pause()
	default:
		h.Resume()
	}
}
