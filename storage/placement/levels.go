package placement

import (
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// Domain is a kind of failure domain above the drive.
type Domain uint8

// Failure domains.
const (
	NoDomain Domain = iota
	NodeDomain
	ZoneDomain
)

func (d Domain) String() string { return [...]string{"drive", "node", "zone"}[d] }

// level is a step between a target and no fault tolerance. It defines what a layout must survive.
type level struct {
	domain Domain // any one node or zone
	extra  int    // and this many additional drives at the same time
	any    int    // any combination of this many drives at the same time (minimum of m)
	inZone bool   // within one zone
}

// String returns the failures that a layout at the level survives.
func (l level) String() string {
	switch {
	case l.extra > 0:
		return "any " + l.domain.String() + " and one more drive"
	case l.domain != NoDomain:
		return "any " + l.domain.String()
	case l.any == 0:
		return "no failure"
	}
	return Survival{Drives: l.any, Zone: -1}.String()
}

// levels returns the levels for a class, best first. The last one can always be reached. They do not depend on the
// drives, so that plans for different drives can be compared.
func levels(p topology.Protection, class storage.StorageClass) []level {
	t, _ := TargetOf(class)
	l := p.Of(SameTarget(class))
	switch l.Mode {
	case topology.LevelNone:
		return driveLevels(0)
	case topology.LevelRedundant:
		if !l.Nodes {
			return []level{{domain: ZoneDomain, any: 1}, {}}
		}
		return []level{{domain: ZoneDomain, any: 1}, {domain: NodeDomain, any: 1}, {}}
	case topology.LevelDrives:
		return driveLevels(l.Drives)
	case topology.LevelNode:
		return append(domainLevels(NodeDomain, l.ExtraDrive, 1), driveLevels(1)...)
	case topology.LevelZone:
		return append(domainLevels(ZoneDomain, l.ExtraDrive, 1), append(domainLevels(NodeDomain, l.ExtraDrive, 1), driveLevels(1)...)...)
	}
	if IsColder(class) {
		drives := max(1, p.ClassDrives)
		all := domainLevels(ZoneDomain, false, drives)
		if l.Nodes {
			all = append(all, domainLevels(NodeDomain, false, drives)...)
		}
		return append(all, driveLevels(drives)...)
	}
	var all []level
	drives := 1
	if !t.InZone {
		all, drives = domainLevels(ZoneDomain, t.Drives > 0, 1), 1+t.Drives
	}
	if l.Mode == topology.LevelAuto {
		drives = min(drives, max(1, l.Drives))
	}
	if l.Nodes {
		nodes := domainLevels(NodeDomain, l.ExtraDrive && drives > 1, drives)
		nodes[0].inZone = t.InZone
		all = append(all, nodes...)
	}
	if t.InZone {
		all = append(all, level{any: 1, inZone: true})
	}
	return append(all, driveLevels(drives)...)
}

// domainLevels returns the levels that survive the loss of a domain, best first.
func domainLevels(d Domain, extraDrive bool, drives int) (all []level) {
	if extraDrive {
		all, drives = []level{{domain: d, extra: 1, any: 2}}, 2
	}
	for ; drives > 0; drives-- {
		all = append(all, level{domain: d, any: drives})
	}
	return all
}

// driveLevels returns the levels from some number of drives down to none.
func driveLevels(drives int) (all []level) {
	for ; drives >= 0; drives-- {
		all = append(all, level{any: drives})
	}
	return all
}

// autoShareMin is the share of the raw space that must remain usable for topology.LevelAuto to protect against a second
// drive.
const autoShareMin = 0.4

// AutoLevel returns topology.LevelAuto for drives of these sizes in bytes: the strongest level that leaves autoShareMin
// of the space, but at least one node, or one drive on a single machine. It ignores zones, because the levels for
// several zones do not depend on sizes.
func AutoLevel(layout topology.Layout, drives []topology.Drive, sizes map[storage.DriveID]int64) topology.Level {
	drives = slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !d.HoldsShards() || layout.Waits(d.ID) })
	nodes := false
	for i := range drives {
		drives[i].Zone, nodes = "", nodes || layout.Host(drives[i].Node) != layout.Host(drives[0].Node)
	}
	for _, extra := range []bool{true, false} {
		l := topology.Level{Mode: topology.LevelAuto, Drives: 2, ExtraDrive: extra, Nodes: nodes}
		p, err := PlanFor(topology.Protection{Store: l, Layout: layout}, storage.Standard, drives, false)
		if err != nil || p.rule.any < 2 || extra && p.rule.extra == 0 {
			continue
		}
		var raw int64
		for _, d := range drives {
			if p.drive(d) {
				raw += sizes[d.ID]
			}
		}
		if float64(
			UsableBytes(Capacity(topology.Protection{Store: l, Layout: layout}, storage.Standard, drives, sizes)),
		) >= autoShareMin*float64(
			raw,
		) {
			return l
		}
	}
	return topology.Level{Mode: topology.LevelAuto, Drives: 1, Nodes: nodes}
}

// NodeLimit returns how many shards of a group one node may hold after a move. A group that relies on its nodes,
// because it would not survive the loss of a zone, must stay as safe as it is. Other groups have no limit.
func NodeLimit(t *topology.Topology, pg *topology.PG) int {
	n, m := pg.Scheme.Shards(), int(pg.Scheme.M)
	switch l := t.Protection.Of(SameTarget(pg.Class)); l.Mode {
	case topology.LevelUnset, topology.LevelNone, topology.LevelDrives:
		return n
	case topology.LevelAuto:
		if !l.Nodes || pg.Class == storage.OnezoneIA && len(t.Zones()) > 1 {
			return n
		}
	}
	if s := spreadOf(t, pg); s.most > m && s.onNode <= m {
		return s.onNode
	}
	return n
}
