package overview

import (
	"fmt"
	"maps"
	"slices"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// ReencodeReport is what one node knows about data that is not rewritten yet.
type ReencodeReport struct {
	Groups  []repair.ReencodeGroup `json:"groups,omitempty"`
	Seconds float64                `json:"seconds,omitempty"` // estimated time that is left; 0: not known
}

// WithoutOutdatedGroups returns the topology without the placement groups that the store has outgrown, and the IDs of
// these groups. Their data is stored in another way than new data, but that is not an error.
func WithoutOutdatedGroups(t *topology.Topology) (fit *topology.Topology, old []storage.PGID) {
	old = plan.NeedReencoding(t)
	if len(old) == 0 {
		return t, nil
	}
	rest := *t
	rest.PGs = maps.Clone(t.PGs)
	maps.DeleteFunc(rest.PGs, func(id storage.PGID, _ topology.PG) bool { return slices.Contains(old, id) })
	return &rest, old
}

// reencodeGroups returns what the nodes have counted in outgrown groups.
func reencodeGroups(reports map[topology.NodeID]*NodeReport) map[storage.PGID]repair.ReencodeGroup {
	known := map[storage.PGID]repair.ReencodeGroup{}
	for _, l := range reports {
		if l.Reencode != nil {
			for _, g := range l.Reencode.Groups {
				known[g.PG] = g
			}
		}
	}
	return known
}

// Unrewritten returns those of the outgrown groups that may still have data. empty reports whether a group holds no
// shard.
func Unrewritten(t *topology.Topology, old []storage.PGID, reports map[topology.NodeID]*NodeReport,
	empty func(*topology.PG) bool) []storage.PGID {
	known := reencodeGroups(reports)
	return slices.DeleteFunc(slices.Clone(old), func(id storage.PGID) bool {
		pg := t.PGs[id]
		left, counted := known[id]
		return counted && left.Chunks == 0 || !counted && empty(&pg)
	})
}

// Abandoned reports whether the controller may never remove an outgrown group although it is empty, because a drive
// that it has lost might return.
//
// All other outgrown groups limit the protection until they are removed. Being empty or rewritten is not enough: a
// gateway with an older topology can still write to them, and an upload can still commit the shards that it has there.
// The controller removes a group only after its drives reject such writes and hold no shard of it.
func Abandoned(t *topology.Topology, pg *topology.PG) bool {
	return pg.Closed && slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool {
		d := t.Drives[id]
		return d.State == topology.DriveRemoved || plan.Replaced(t, &d)
	})
}

// OccupiedClasses returns the classes, as placement.SameTarget names them, whose groups have shards. Unlike the
// counters of objects, it includes uploads in progress and objects that are being moved to another class.
func OccupiedClasses(t *topology.Topology, load placement.Load) map[storage.StorageClass]bool {
	classes := map[storage.StorageClass]bool{}
	for _, sizes := range load.Sizes {
		for id, bytes := range sizes {
			if pg, ok := t.PGs[id]; ok && bytes > 0 {
				classes[placement.SameTarget(pg.Class)] = true
			}
		}
	}
	return classes
}

// AddReencoding adds the data of the unrewritten groups. A class with such data does not meet its target, unless the
// groups are temporary: those are as safe as the others.
func AddReencoding(t *topology.Topology, unrewritten []storage.PGID, reports map[topology.NodeID]*NodeReport, s *status.Status) {
	for _, l := range reports {
		if l.Reencode != nil {
			s.Redundancy.ReencodeSeconds = max(s.Redundancy.ReencodeSeconds, l.Reencode.Seconds)
		}
	}
	known, older := reencodeGroups(reports), 0
	for _, id := range unrewritten {
		left, temporary := known[id], t.PGs[id].Temporary
		if !temporary {
			older++
		}
		s.Redundancy.ReencodeObjects += left.Chunks
		s.Redundancy.ReencodeBytes += left.Bytes
		for i := range s.Plans {
			if p := &s.Plans[i]; placement.SameTarget(storage.StorageClass(p.Class)) == placement.SameTarget(t.PGs[id].Class) {
				p.Met = p.Met && temporary
				p.ReencodeObjects, p.ReencodeBytes = p.ReencodeObjects+left.Chunks, p.ReencodeBytes+left.Bytes
			}
		}
	}
	if older > 0 {
		s.Proof.OK = false
		s.Proof.Line += fmt.Sprintf(" Data in an older layout waits to be rewritten in %d more.", older)
	}
}
