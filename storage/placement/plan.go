package placement

import (
	"cmp"
	"fmt"
	"slices"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Plan is the layout of the chunks of a class on the available drives.
type Plan struct {
	Class      storage.StorageClass
	Small      bool // for chunks shorter than CopiedBelow, which are copied
	Scheme     storage.Scheme
	Domain     Domain // the largest kind of domain whose loss is survived
	PerZoneMax int    // maximum number of shards of a chunk in one zone, or on one node if that is the Domain
	InZone     bool   // all shards of a chunk are in one zone
	Zones      int    // number of zones with drives for the class
	Survives   string // for display: "any zone and one more drive"
	Target     string // for display: what it should survive
	Reached    bool   // the target of the class is fully reached
	Why        string // the reason if the target is not reached

	// Medium is that of all its drives. It is empty if the class has none, is displaced, or would be less safe there.
	Medium topology.Label

	layout   topology.Layout
	survival Survival
	level    int   // index in levels
	rule     level // levels[level]
	drive    func(topology.Drive) bool
}

// PlanFor returns the plan of a class for the available drives. It ignores removed drives, but includes drives that are
// down, because a plan outlives an outage. If small is true, it returns the plan for chunks shorter than CopiedBelow,
// which are copied. Errors: InvalidStorageClass; Unavailable if there are no drives.
func PlanFor(protection topology.Protection, class storage.StorageClass, drives []topology.Drive, small bool) (Plan, error) {
	target, ok := TargetOf(class)
	if !ok {
		return Plan{}, errs.New(errs.InvalidStorageClass, "plan", string(class), "no such storage class")
	}
	best, layout := Plan{level: -1}, protection.Layout
	drives = onHosts(layout, drives)
	for _, choice := range preferences(target, protection.MediumOf(SameTarget(class))) {
		keep := func(d topology.Drive) bool { return choice.keep(d) && !layout.Waits(d.ID) }
		disks := drives
		if len(layout.Disks) > 0 {
			disks = onePerDisk(layout,
				slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !keep(d) || d.State == topology.DriveRemoved }))
		}
		p, ok := planOn(levels(protection, class), disks, keep, small, widthOf(protection, class))
		p.Medium, p.layout = choice.medium, layout
		if ok && (best.level < 0 || p.level < best.level) {
			best = p
		}
	}
	if best.level < 0 {
		return Plan{}, errs.New(errs.Unavailable, "plan", string(class), "there is no drive")
	}
	best.Class, best.Small = class, small
	best.Why, best.Target = best.lack(target, protection.Of(SameTarget(class))), best.rule.String()
	if best.Why != "" {
		best.Target = levels(protection, class)[0].String()
	}
	best.Reached = best.Why == ""
	return best, nil
}

// planOn returns the best level that the drives for which keep returns true can reach, with the layout that uses the
// least space.
func planOn(levels []level, drives []topology.Drive, keep func(topology.Drive) bool, small bool, w width) (Plan, bool) {
	p := newPool(drives, keep)
	if p.total == 0 {
		return Plan{}, false
	}
	for i, l := range levels {
		var s shape
		switch {
		case l.domain == NodeDomain && l.inZone && len(p.zones) > 1:
		case l.domain == NodeDomain:
			s = overZones(l, newPool(byDomain(drives, NodeDomain), keep), small, w)
		case l.domain == ZoneDomain:
			s = overZones(l, p, small, w)
			if !p.hasNodeInTwoZones() {
				s.onNode = s.most
			}
		case l.inZone:
			s = insideOneZone(l, p, small)
		default:
			s = w.widen(overDrives(l, p.total, small), l, p)
		}
		if s.n == 0 {
			continue
		}
		return Plan{
			Scheme: storage.Scheme{K: uint8(s.k), M: uint8(s.n - s.k)}, Domain: l.domain, PerZoneMax: s.mostIn(l.domain),
			InZone: s.inZone, Zones: len(p.zones), Survives: s.survives(), survival: s.survival(), level: i, rule: l, drive: keep,
		}, true
	}
	return Plan{}, false
}

// Preferred returns those of some drives that the plan uses. The others have the wrong label. They take data only when
// these are full, and only if they are of the plan's medium.
func (p Plan) Preferred(drives []topology.Drive) []topology.Drive {
	return slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !p.drive(d) })
}

// pool returns the drives among which the plan chooses, grouped by its domain.
func (p Plan) pool(drives []topology.Drive) pool {
	keep := p.drive
	if keep == nil {
		keep = topology.Drive.HoldsShards
	}
	// After a change of zones, a disk can be in two of them. It counts for the first, as it did for the scheme.
	zones := map[storage.DriveID]topology.Zone{}
	on := newPool(byDomain(onHosts(p.layout, drives), p.Domain), func(d topology.Drive) bool {
		disk, shared := p.layout.Disks[d.ID]
		if !shared || !keep(d) {
			return keep(d)
		}
		zones[disk] = cmp.Or(zones[disk], d.Zone)
		return zones[disk] == d.Zone
	})
	on.layout = p.layout
	return on
}

// overZones distributes shards over zones. It returns the layout that uses the least space for the level. If several
// are equal, it prefers one that survives the loss of any two drives, and then the narrowest one, or the widest one for
// archives.
func overZones(l level, p pool, small bool, w width) (best shape) {
	for q := 1; q <= len(p.zones[0].drives); q++ {
		for n := 2; n <= min(p.room(q), w.shards); n++ {
			k := n - max(q+l.extra, w.parityMin(l, n))
			if small {
				k = min(k, 1)
			}
			s := shape{k: k, n: n, most: q, onNode: n}
			if l.domain == NodeDomain {
				s.most, s.onNode, s.zones = n, q, 1
			}
			if k >= 1 && s.meets(l) && (best.n == 0 || s.betterThan(best, w.widest && !small)) {
				best = s
			}
		}
	}
	return best
}

func (s shape) betterThan(o shape, wide bool) bool {
	if a, b := s.k*o.n, o.k*s.n; a != b {
		return a > b
	}
	if a, b := min(s.n-s.k, 2), min(o.n-o.k, 2); a != b {
		return a > b
	}
	if s.n != o.n {
		return (s.n > o.n) == wide
	}
	return min(s.most, s.onNode) < min(o.most, o.onNode)
}

// insideOneZone puts all shards into one zone. The layout is the same for every zone with enough drives, and its width
// allows most zones to take part.
func insideOneZone(l level, p pool, small bool) shape {
	n := 0
	for _, z := range p.zones {
		if c := len(z.drives); c > 2 || c > l.any && n == 0 {
			n = c // zones are ordered by size, so this is the smallest zone with at least three drives
		}
	}
	s := overDrives(l, n, small)
	s.inZone = s.n > 0
	return s
}

// overDrives distributes shards over drives and ignores zones.
func overDrives(l level, drives int, small bool) shape {
	n := min(drives, widthOneZone)
	if small {
		n = min(n, 1+l.any)
	}
	if n < 1+l.any || n == 0 {
		return shape{}
	}
	if l.any == 0 {
		n = 1 // no redundancy: at least the loss of a drive does not affect data on other drives
	}
	return shape{k: n - l.any, n: n, most: n, onNode: n}
}

// lack returns the reason why a plan does not reach the chosen level or the target of its class, or "" if it does.
func (p Plan) lack(t Target, chosen topology.Level) string {
	switch {
	case p.level == 0, chosen.Mode == topology.LevelAuto, chosen.Mode == topology.LevelRedundant:
		return "" // these modes ask only for what the drives can give
	case chosen.Mode == topology.LevelDrives && len(p.layout.Disks) > 0:
		return fmt.Sprintf("the level %s needs at least %s drives on separate disks", chosen, number(chosen.Drives+1))
	case chosen.Mode == topology.LevelDrives:
		return fmt.Sprintf("the level %s needs at least %s drives", chosen, number(chosen.Drives+1))
	case chosen.ExtraDrive:
		return fmt.Sprintf("the level %s needs three %ss, or two with two drives each", chosen, chosen.Mode)
	case chosen.Mode != topology.LevelUnset:
		return fmt.Sprintf("the level %s needs drives in at least two %ss", chosen, chosen.Mode)
	case t.Drives == 0 && p.Domain == ZoneDomain:
		return "" // the target of a colder class is the zone, and its second drive is optional
	case t.InZone:
		return "surviving any drive inside one zone needs two drives in a zone"
	case p.Zones < 2:
		return fmt.Sprintf("all drives are in one zone: losing it loses the data; %s needs two zones at least", targetText(t))
	}
	return fmt.Sprintf("%s needs a third zone, or two zones with two drives each", targetText(t))
}

func targetText(t Target) string {
	if t.Drives > 0 {
		return "surviving any zone and one more drive"
	}
	return "surviving any zone"
}

// String returns the plan in one line.
func (p Plan) String() string {
	kind := ""
	if p.Small {
		kind = " (small)"
	}
	s := fmt.Sprintf("%s%s: %s, %s; survives %s", p.Class, kind, p.Scheme, p.spread(), p.Survives)
	if !p.Reached {
		s += "; the class's target is not reached: " + p.Why
	}
	return s
}

func (p Plan) spread() string {
	switch {
	case p.Domain == NodeDomain:
		return fmt.Sprintf("at most %d of %d shards on a node", p.PerZoneMax, p.Scheme.Shards())
	case p.Zones == 1 && p.Scheme.Shards() == 1:
		return "on one drive"
	case p.Zones == 1:
		return "in the one zone there is"
	case p.InZone:
		return "inside a zone"
	}
	return fmt.Sprintf("at most %d of %d shards in a zone", p.PerZoneMax, p.Scheme.Shards())
}

// Proof returns the calculation that proves Survives.
func (p Plan) Proof() string {
	k, n := int(p.Scheme.K), p.Scheme.Shards()
	if p.Domain == NoDomain {
		return fmt.Sprintf("a drive holds at most 1 of %d shards; %d lost leave %d, and %d are needed", n, n-k, k, k)
	}
	left := n - p.PerZoneMax
	s := fmt.Sprintf("a %s holds at most %d of %d shards; losing it leaves %d", p.Domain, p.PerZoneMax, n, left)
	if left > k {
		s += fmt.Sprintf(", %d more drives leave %d", left-k, k)
	}
	return s + fmt.Sprintf(", and %d are needed", k)
}

// AsSafeAs reports whether the plan survives everything that another plan of its class survives.
func (p Plan) AsSafeAs(o Plan) bool { return p.level <= o.level }

// CanExtend reports whether the plan may take the data for which the drives of another plan have no space.
func (p Plan) CanExtend(o Plan) bool {
	return p.AsSafeAs(o) && (o.Medium == "" || p.Medium == o.Medium)
}

// Fits reports whether an existing group is as good as a new one according to this plan: its class has the same target,
// none of its drives is removed, and its layout reaches the level of the plan. It must also be on the plan's medium,
// unless it is temporary: during an outage, redundancy on another medium is better than none.
func (p Plan) Fits(t *topology.Topology, pg *topology.PG) bool {
	return SameTarget(pg.Class) == SameTarget(p.Class) && p.Accepts(t, pg)
}

// Accepts is Fits for a group of any class.
func (p Plan) Accepts(t *topology.Topology, pg *topology.PG) bool {
	if SameTarget(pg.Class) != SameTarget(p.Class) {
		p.rule.inZone = false // more zones are no less safe
	}
	if p.Medium != "" && !pg.Temporary && slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return !onMedium(t.Drives[id], p.Medium) }) {
		return false
	}
	s, why := shapeOf(t, pg)
	return why == "" && s.meets(p.rule)
}

// Lowers reports whether an intact group survives a failure that the groups of the plan do not.
func (p Plan) Lowers(t *topology.Topology, pg *topology.PG) bool {
	s, why := shapeOf(t, pg)
	return why == "" && s.survival().And(p.survival) != s.survival()
}
