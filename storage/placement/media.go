package placement

import (
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// preference is a set of drives for a class.
type preference struct {
	medium topology.Label // "": any
	keep   func(topology.Drive) bool
}

// preferences returns the sets of drives to try, best first. A class stays on its medium, archives prefer cold drives,
// and the other classes avoid them. A later set is used only if it tolerates more failures.
func preferences(t Target, medium topology.Label) []preference {
	all := []preference{
		{medium, func(d topology.Drive) bool { return onMedium(d, medium) && (d.Label == topology.ColdLabel) == t.Cold }},
		{medium, func(d topology.Drive) bool { return onMedium(d, medium) }},
	}
	if medium != "" {
		return append(all, preferences(t, "")...)
	}
	return all
}

func onMedium(d topology.Drive, medium topology.Label) bool {
	return d.HoldsShards() && (medium == "" || d.Label.Medium() == medium)
}

// OnMedium returns those of some drives that can hold the plan's shards.
func (p Plan) OnMedium(drives []topology.Drive) []topology.Drive {
	return slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !onMedium(d, p.Medium) || p.layout.Waits(d.ID) })
}

// Overflows reports whether a group of archives has a drive that the plan does not prefer. It dates from a time when
// the cold drives were full or too few.
func (p Plan) Overflows(t *topology.Topology, pg *topology.PG) bool {
	return SameTarget(p.Class) == storage.Glacier && slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return !p.drive(t.Drives[id]) })
}

// headroomShare is the part of an SSD that shards leave to the metadata: one part in this many.
const headroomShare = 20

// WithHeadroom returns the space of a drive after setting aside room for the metadata to grow. That applies to SSDs in
// a store that also has hard disks, because they hold the metadata of far more objects than their own.
func (s Space) WithHeadroom(t *topology.Topology, label topology.Label) Space {
	if label != topology.SSDLabel {
		return s
	}
	for _, d := range t.Drives {
		if d.Label.Rotating() && d.State != topology.DriveRemoved {
			s.Headroom = min(s.Free, s.Total/headroomShare)
			s.Free -= s.Headroom
			break
		}
	}
	return s
}

// TightForMetadata reports whether the voters on a drive are about to stop the writes of their groups.
func (s Space) TightForMetadata() bool { return s.Total > 0 && s.Free+s.Headroom <= s.Spare()/2 }

// FitsMetadata reports whether a drive is far from TightForMetadata even with some more bytes. The distance keeps
// voters from moving back and forth.
func (s Space) FitsMetadata(bytes int64) bool { return s.Free+s.Headroom-bytes > 4*s.Spare() }
