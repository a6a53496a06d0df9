package overview

import (
	"fmt"
	"maps"
	"slices"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/repair"
)

// LiftLook is what one node knows about data that is not rewritten yet.
type LiftLook struct {
	Groups  []repair.LiftGroup `json:"groups,omitempty"`
	Seconds float64            `json:"seconds,omitempty"` // estimated time that is left; 0: not known
}

// Outgrown returns the topology without the placement groups that the store has outgrown, and the IDs of these groups.
// Their data is stored in another way than new data, but that is not an error.
func Outgrown(t *cluster.Topology) (fit *cluster.Topology, old []storage.PGID) {
	old = plan.Outgrown(t)
	if len(old) == 0 {
		return t, nil
	}
	rest := *t
	rest.PGs = maps.Clone(t.PGs)
	maps.DeleteFunc(rest.PGs, func(id storage.PGID, _ cluster.PG) bool { return slices.Contains(old, id) })
	return &rest, old
}

// liftGroups returns what the nodes have counted in outgrown groups.
func liftGroups(looks map[cluster.NodeID]*Look) map[storage.PGID]repair.LiftGroup {
	known := map[storage.PGID]repair.LiftGroup{}
	for _, l := range looks {
		if l.Lift != nil {
			for _, g := range l.Lift.Groups {
				known[g.PG] = g
			}
		}
	}
	return known
}

// Unrewritten returns those of the outgrown groups that may still have data. empty reports whether a group holds no
// shard.
func Unrewritten(t *cluster.Topology, old []storage.PGID, looks map[cluster.NodeID]*Look, empty func(*cluster.PG) bool) []storage.PGID {
	known := liftGroups(looks)
	return slices.DeleteFunc(slices.Clone(old), func(id storage.PGID) bool {
		pg := t.PGs[id]
		left, counted := known[id]
		return counted && left.Chunks == 0 || !counted && empty(&pg)
	})
}

// AddLift adds the data of the unrewritten groups. A class with such data does not meet its target.
func AddLift(t *cluster.Topology, unrewritten []storage.PGID, looks map[cluster.NodeID]*Look, s *status.Status) {
	for _, l := range looks {
		if l.Lift != nil {
			s.Redundancy.LiftSeconds = max(s.Redundancy.LiftSeconds, l.Lift.Seconds)
		}
	}
	known := liftGroups(looks)
	for _, id := range unrewritten {
		left := known[id]
		s.Redundancy.LiftObjects += left.Chunks
		s.Redundancy.LiftBytes += left.Bytes
		for i := range s.Plans {
			if p := &s.Plans[i]; placement.SameTarget(storage.StorageClass(p.Class)) == placement.SameTarget(t.PGs[id].Class) {
				p.Met = false
				p.LiftObjects, p.LiftBytes = p.LiftObjects+left.Chunks, p.LiftBytes+left.Bytes
			}
		}
	}
	if len(unrewritten) > 0 {
		s.Proof.OK = false
		s.Proof.Line += fmt.Sprintf(" Data in an older layout waits to be rewritten in %d more.", len(unrewritten))
	}
}
