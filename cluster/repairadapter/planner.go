package repairadapter

import (
	"cmp"

	"cairn/cluster/controller"
	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Planner implements repair.Planner.
type Planner struct{ Controller *controller.Controller }

// NeedReencoding implements repair.Planner.
func (Planner) NeedReencoding(t *topology.Topology) []storage.PGID { return plan.NeedReencoding(t) }

// AwaitsSpace implements repair.Planner.
func (p Planner) AwaitsSpace(pg *topology.PG) bool {
	return plan.RewriteAwaitsSpace(p.Controller.Topology(), p.spaces(), pg)
}

// Misplaced implements repair.Planner.
func (p Planner) Misplaced() placement.Misplaced {
	return plan.MisplacedIn(p.Controller.Topology(), p.spaces())
}

func (p Planner) spaces() placement.Spaces {
	return *cmp.Or(p.Controller.Spaces(), &placement.Spaces{})
}
