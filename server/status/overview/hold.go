package overview

import (
	"cmp"
	"fmt"
	"slices"

	"cairn/cluster/plan"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// heldChange returns which change of the layout waits for an operator, and how to confirm it, or "".
func heldChange(t *topology.Topology) string {
	var why string
	switch l := t.Protection.Layout; {
	case len(plan.HeldRewrites(t)) > 0:
		why = "The restored levels, media or zones would lower the protection of stored data, so cairn does not rewrite it. New objects already get less protection. Repeat your later changes of these settings."
	case len(l.Waiting) > 0:
		first := t.Drives[l.Waiting[0]]
		why = fmt.Sprintf("New drives get no data or metadata (%d, such as %s:%s), because the store would have less usable space or protection with them. Add more drives, correct their zones, or remove them.", len(l.Waiting), first.Node, first.Path)
	case l.SharingHeld:
		why = "The layout ignores that drives share disks or that nodes share machines, because a new one would have less usable space or fewer parity shards."
	default:
		return ""
	}
	return why + fmt.Sprintf(" 'cairn protect %s --plan' shows the change, and 'cairn protect %[1]s' accepts it if the stored data fits", cmp.Or(t.Protection.Store.String(), "auto"))
}

// withHeldClasses adds to lowered the classes with rewrites that are held, and that the levels next would start.
func withHeldClasses(lowered []string, t *topology.Topology, next topology.Protection) []string {
	if next.Layout.Era == t.Protection.Layout.Era {
		return lowered
	}
	after := *t
	after.Protection = next
	after.Protection.Layout.Era = t.Protection.Layout.Era
	for _, id := range plan.HeldRewrites(&after) {
		if class := placement.SameTarget(t.PGs[id].Class); !slices.Contains(lowered, string(class)) {
			lowered = append(lowered, classesSharingGroups(class)...)
		}
	}
	return lowered
}
