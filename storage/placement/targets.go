// Package placement decides where shards are stored. It turns storage classes, which are
// fault-tolerance targets, into schemes for the available drives, creates and audits the placement
// groups, and decides when a write is durable. It uses no I/O, clock or randomness, and the same
// input gives the same output.
//
// # Targets and levels
//
// A class defines what its data survives: the loss of some zones and some more drives at the same
// time. If the available drives cannot provide that, the best reachable level is used. levels lists
// them for each class. A plan contains the level that it reached and what that survives.
//
// A store's topology.Protection selects the levels. With one zone, nodes take the place of zones in everything below.
// It also says how many drives the colder classes survive. So the store decides how safe they are, and the class only
// how wide its stripes may be: see widthOf.
//
// # Shared hardware
//
// A group has at most one shard on a disk, and the nodes of a machine count as one node. topology.Layout says which
// these are: see WithSharing.
//
// # The zone rule
//
// Let q be the largest number of a chunk's shards in one zone, and e the additional drives of the
// target. A code of n shards can have at most k = n-q-e data shards: after the loss of any zone and
// e more drives, k shards remain. Every placement group follows this rule, so an audit of the table
// proves it for every object.
//
// # Write quorum
//
// See Quorum. The guarantee of the class holds when all shards are stored. A write is acknowledged
// a step earlier, when any one zone may be lost.
//
// # Why placement groups
//
// A table of placement groups can be audited as a whole: if no group has more shards in a zone than
// its code can lose, this holds for every object. A writer avoids a failed drive by choosing
// another group.
//
// Every storage class has groups of its own, one set for each target. GLACIER_IR shares those of
// STANDARD_IA, and DEEP_ARCHIVE those of GLACIER. A set has at most 64 groups for large and 64 for
// small data, or more in large stores (table.go). A class without a suitable group uses those of
// STANDARD. The groups of ONEZONE_IA are inside one zone, and the audit
// checks them separately.
//
// # Small objects
//
// Small archived objects are erasure-coded, not merged. Extents already pack the shards of many
// objects into large files, so a small object costs only its frames: on six drives in three zones,
// 8 KiB take 13,008 bytes as 4+2 and 16,624 bytes as two copies, including all headers. Both are
// equal near 2 KiB, and later with 16 shards or long keys.
//
// Objects never share a chunk. A chunk belongs to one write, and one command on one key turns it
// into garbage. Shared chunks would need reference counts across ranges and a compaction that moves
// other objects, and the lock on one object would keep the space of its neighbors.
package placement

import (
	"cmp"
	"fmt"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// Target defines which simultaneous failures a class should survive.
type Target struct {
	Zones  int  // number of entire zones: 0 or 1
	Drives int  // number of additional drives
	InZone bool // all shards of a chunk are in one zone
	Cold   bool // archive: use the widest stripe and cold drives
}

// TargetOf returns the target of a class. ok is false if the class does not exist.
func TargetOf(class storage.StorageClass) (t Target, ok bool) {
	switch class {
	case storage.Standard, storage.IntelligentTiering, storage.ReducedRedundancy:
		return Target{Zones: 1, Drives: 1}, true
	case storage.StandardIA, storage.GlacierIR:
		return Target{Zones: 1}, true
	case storage.OnezoneIA:
		return Target{Drives: 1, InZone: true}, true
	case storage.Glacier, storage.DeepArchive:
		return Target{Zones: 1, Cold: true}, true
	}
	return Target{}, false
}

// CopiedBelow returns the length below which chunks of a class are copied instead of erasure-coded. Reading a copy
// needs only one drive, but this matters little for an archive.
func CopiedBelow(class storage.StorageClass) int64 {
	if t, _ := TargetOf(class); t.Cold {
		return storage.CopyArchivesBelow
	}
	return storage.ReplicateBelow
}

// SameTarget returns the class whose placement groups the given class uses, because both have the same target.
func SameTarget(class storage.StorageClass) storage.StorageClass {
	switch class {
	case storage.IntelligentTiering, storage.ReducedRedundancy:
		return storage.Standard
	case storage.GlacierIR:
		return storage.StandardIA
	case storage.DeepArchive:
		return storage.Glacier
	}
	return class
}

// shape describes the distribution of a placement group's shards, as far as it matters for fault tolerance.
type shape struct {
	k, n   int
	most   int // number of shards in the zone that has the most
	onNode int // number of shards on the node that has the most
	zones  int // number of zones used
	shared int // number of further shards on the disk that has the most
	inZone bool
}

// meets reports whether a layout reaches the level.
func (s shape) meets(l level) bool {
	if l.inZone && s.zones != 1 || s.n-s.k < l.any || s.shared > 0 {
		return false
	}
	return l.domain == NoDomain || s.n-s.mostIn(l.domain)-l.extra >= s.k
}

// mostIn returns the number of shards in the node or zone that has the most.
func (s shape) mostIn(d Domain) int {
	if d == NodeDomain {
		return s.onNode
	}
	return s.most
}

// survives describes for display what a layout survives.
func (s shape) survives() string {
	if s.n == 1 {
		return "nothing: there is one copy on one drive"
	}
	return s.survival().String()
}

func number(n int) string {
	if words := []string{"no", "one", "two", "three", "four", "five", "six", "seven", "eight"}; n < len(words) {
		return words[n]
	}
	return fmt.Sprint(n)
}

// pool contains the drives for the layout of a class, grouped and ordered.
type pool struct {
	zones  []zonePool // zones with the most drives first, then by name
	total  int
	layout topology.Layout
}

type zonePool struct {
	name   topology.Zone
	drives []topology.Drive // by node, then path
}

// byDomain returns the drives as a pool must see them. If nodes are the domain, each node takes the place of a zone.
func byDomain(drives []topology.Drive, d Domain) []topology.Drive {
	if d != NodeDomain {
		return drives
	}
	drives = slices.Clone(drives)
	for i := range drives {
		drives[i].Zone = topology.Zone(drives[i].Node)
	}
	return drives
}

// newPool groups the drives that are not removed and for which keep returns true.
func newPool(drives []topology.Drive, keep func(topology.Drive) bool) pool {
	var p pool
	for _, d := range drives {
		if d.State == topology.DriveRemoved || !keep(d) {
			continue
		}
		i := slices.IndexFunc(p.zones, func(z zonePool) bool { return z.name == d.Zone })
		if i < 0 {
			i = len(p.zones)
			p.zones = append(p.zones, zonePool{name: d.Zone})
		}
		p.zones[i].drives = append(p.zones[i].drives, d)
		p.total++
	}
	for _, z := range p.zones {
		slices.SortFunc(z.drives, compareDrives)
	}
	slices.SortFunc(p.zones, func(a, b zonePool) int {
		if len(a.drives) != len(b.drives) {
			return len(b.drives) - len(a.drives)
		}
		return cmp.Compare(a.name, b.name)
	})
	return p
}

func compareDrives(a, b topology.Drive) int {
	if c := cmp.Compare(a.Node, b.Node); c != 0 {
		return c
	}
	if c := cmp.Compare(a.Path, b.Path); c != 0 {
		return c
	}
	return cmp.Compare(string(a.ID[:]), string(b.ID[:]))
}

// room returns the number of shards that fit if each zone takes at most q.
func (p pool) room(q int) int {
	n := 0
	for _, z := range p.zones {
		n += min(q, len(z.drives))
	}
	return n
}

// hasNodeInTwoZones reports whether the zones are simulated in one process.
func (p pool) hasNodeInTwoZones() bool {
	return len(p.zones) > 1 && p.zones[0].drives[0].Node == p.zones[1].drives[0].Node
}
