package plan

import (
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// shrinkMax is the share of the usable space that a change of the hardware may cost without a confirmation. Disks of
// the same nominal size differ by up to 7%.
const shrinkMax = 0.1

// NewDrives returns the drives for shards that are in no permanent placement group.
func NewDrives(t *topology.Topology) (ids []storage.DriveID) {
	used := map[storage.DriveID]bool{}
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			used[id] = used[id] || !pg.Temporary
		}
	}
	for _, d := range placement.ShardDrives(t) {
		if !used[d.ID] {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// ConfirmedLayout returns the layout in which nothing waits for an operator.
func ConfirmedLayout(t *topology.Topology) topology.Layout {
	now := t.Protection.Layout
	accepted := topology.Layout{
		Hosts: now.Hosts, Disks: now.Disks, Confirmed: slices.Concat(now.Confirmed, now.Waiting), Era: topology.EraOf(t.Version),
	}
	return detectSharing(accepted, placement.RemainingDrives(t))
}

// ReviewLayout returns the levels with the layout that a store should record unasked. It accepts
// new drives and newly detected sharing, unless the store has data and they would shrink it, overfill it or lower its
// protection. ok is false while an active drive has not reported its size and hardware.
func ReviewLayout(
	t *topology.Topology, classes []storage.StorageClass, spaces placement.Spaces, load func() placement.Load,
) (next topology.Protection, ok bool) {
	r := review{t: t, classes: classes, drives: placement.ShardDrives(t), sizes: map[storage.DriveID]int64{}, load: load, before: t.Protection}
	now, fresh := t.Protection.Layout, NewDrives(t)
	kept := topology.Layout{Hosts: now.Hosts, Disks: InheritedSharing(t), Era: now.Era, Confirmed: fresh}
	if t.Relink == 0 && len(HeldRewrites(t)) == 0 {
		kept.Era = topology.EraOf(t.Version)
	}
	r.before.Layout = kept
	r.before.Layout.Confirmed = slices.DeleteFunc(slices.Clone(fresh), func(id storage.DriveID) bool { return !slices.Contains(now.Confirmed, id) })
	r.before.Layout.Waiting = slices.DeleteFunc(slices.Clone(fresh), func(id storage.DriveID) bool { return slices.Contains(now.Confirmed, id) })
	detected := detectSharing(kept, placement.RemainingDrives(t))
	if detected.Equal(r.before.Layout) {
		return r.before, true
	}
	reports := slices.ContainsFunc(r.drives, func(d topology.Drive) bool { return d.Hardware != topology.Hardware{} })
	for _, d := range r.drives {
		space, known := spaces[d.ID]
		if d.State == topology.DriveActive && (!known || (reports && d.Hardware == topology.Hardware{})) {
			return t.Protection, false
		}
		r.sizes[d.ID] = space.Total
	}
	next, unshared := r.adapted(detected), r.adapted(kept)
	switch fewerVoters := r.costsVoters(next); {
	case !fewerVoters && !r.lowers(next, unshared) && !r.shrinks(next), countsAll(load(), r.drives) && load().ObjectBytes(t) == 0:
		return next, true
	case fewerVoters, r.shrinks(unshared), r.onlyNewDrivesShare():
		return r.before, true
	}
	unshared.Layout.SharingHeld = true
	return unshared, true
}

// InheritedSharing returns Layout.Disks with each replaced drive exchanged for its successor. Otherwise, the drives on a
// new disk would count as separate, and their sharing as a new discovery that waits for an operator.
func InheritedSharing(t *topology.Topology) map[storage.DriveID]storage.DriveID {
	successor := func(id storage.DriveID) storage.DriveID {
		if old := t.Drives[id]; old.State == topology.DriveRemoved {
			for _, d := range t.Drives {
				if d.State != topology.DriveRemoved && d.Node == old.Node && d.Path == old.Path {
					return d.ID
				}
			}
		}
		return id
	}
	disks := map[storage.DriveID]storage.DriveID{}
	for id, first := range t.Protection.Layout.Disks {
		disks[successor(id)] = successor(first)
	}
	return disks
}

// detectSharing is placement.WithSharing, but keeps what is recorded until the drives concerned have reported. A new
// store records its shared disks before that. The report of a drive that is down may name a disk that was replaced.
func detectSharing(l topology.Layout, drives []topology.Drive) topology.Layout {
	for _, d := range drives {
		if _, shares := l.Disks[d.ID]; shares && (d.Hardware == (topology.Hardware{}) || d.State == topology.DriveDown) {
			return l
		}
	}
	return placement.WithSharing(l, drives)
}

// review compares possible layouts with the one that the stored data has.
type review struct {
	t       *topology.Topology
	classes []storage.StorageClass
	drives  []topology.Drive
	sizes   map[storage.DriveID]int64 // 0 if a drive has been down since this node started
	load    func() placement.Load
	before  topology.Protection // all new drives wait
}

// adapted returns the levels that the store would have with a layout.
func (r *review) adapted(l topology.Layout) topology.Protection {
	t := *r.t
	t.Protection.Layout = l
	next, _ := AdaptToDrives(&t, r.sizes, r.load) // if it cannot decide, shrinks expects the level to rise later
	return next
}

// onlyNewDrivesShare reports whether the recorded sharing is right for the drives that are in use.
func (r *review) onlyNewDrivesShare() bool {
	l := r.before.Layout
	return l.SameSharing(
		detectSharing(l, slices.DeleteFunc(placement.RemainingDrives(r.t), func(d topology.Drive) bool { return l.Waits(d.ID) })),
	)
}

// lowers reports whether next gives a class a lower level than before, or, because of its sharing, fewer parity shards.
func (r *review) lowers(next, unshared topology.Protection) bool {
	sameLevel := r.before // only plans for the same levels can be compared
	sameLevel.Layout = next.Layout
	for _, class := range r.classes {
		for _, small := range []bool{false, true} {
			planOf := func(p topology.Protection) placement.Plan {
				plan, _ := placement.PlanFor(p, class, r.drives, small) // without drives, it has no parity
				return plan
			}
			// ONEZONE_IA promises one drive. It spreads over nodes only until there is a second zone.
			was, then := planOf(r.before), planOf(sameLevel)
			if was.Scheme.M > 0 && (!then.InZone && !then.AsSafeAs(was) || planOf(next).Scheme.M < min(was.Scheme.M, planOf(unshared).Scheme.M)) {
				return true
			}
		}
	}
	return false
}

// costsVoters reports whether the new drives would let the metadata survive the loss of fewer drives than the store
// does now. Another zone or node can do that, because it must not leave a majority in one place.
func (r *review) costsVoters(next topology.Protection) bool {
	was, _ := placement.PlanFor(r.before, storage.Standard, r.drives, false) // without drives, it has no parity
	return len(r.before.Layout.Waiting) > 0 && spareVoters(r.t, next) < min(spareVoters(r.t, r.before), int(was.Scheme.M))
}

// shrinks reports whether next leaves much less space than before, or too little for the stored data.
func (r *review) shrinks(next topology.Protection) bool {
	usable := func(p topology.Protection) float64 {
		return float64(placement.UsableBytes(placement.Capacity(p, storage.Standard, r.drives, r.sizes)))
	}
	least := (1 - shrinkMax) * usable(r.before)
	if !countsAll(r.load(), r.drives) {
		return usable(risen(next, freshLevel(next, r.drives, r.sizes))) < least
	}
	return usable(next) < least || least > 0 && r.overfills(next)
}

// overfills reports whether the stored data would hardly fit with next. The load must count all drives.
func (r *review) overfills(next topology.Protection) bool {
	const noise = 1.02 // equal drives differ a little in their metadata
	t := *r.t
	t.Protection = r.before
	fill := func(p topology.Protection) float64 {
		return placement.FillOf(p, r.drives, shardSpace(r.drives, r.load()), storedByClass(&t, r.load())).Max()
	}
	return fill(next) > max(autoFillMax, noise*fill(r.before))
}

// settingsMayBeOld reports whether the levels, media and zones come from a restore or recovery, and are not confirmed.
func settingsMayBeOld(t *topology.Topology) bool {
	return topology.EraOf(t.Version) > t.Protection.Layout.Era
}

// HeldRewrites returns the placement groups whose data could be rewritten to less protection if an operator confirmed
// the settings: now, or to save space when the next drive joins.
func HeldRewrites(t *topology.Topology) (ids []storage.PGID) {
	if !settingsMayBeOld(t) {
		return nil
	}
	confirmed := *t
	confirmed.Protection.Layout.Era = topology.EraOf(t.Version)
	outgrown, plans := WillNeedReencoding(&confirmed), map[storage.StorageClass][]placement.Plan{}
	for id, pg := range t.PGs {
		if plans[pg.Class] == nil {
			plans[pg.Class] = plansOf(t, pg.Class, placement.ShardDrives(t))
		}
		if _, now := slices.BinarySearch(outgrown, id); (now || wastesSpace(&pg, plans[pg.Class], 0)) && isRewriteHeld(t, &pg, plans[pg.Class]) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// isRewriteHeld reports whether an outgrown group stays open for now. plans are those for large and small chunks.
func isRewriteHeld(t *topology.Topology, pg *topology.PG, plans []placement.Plan) bool {
	if !settingsMayBeOld(t) || pg.Closed || pg.Temporary || LacksReplacementDrive(t, pg) {
		return false
	}
	return slices.ContainsFunc(plans, func(p placement.Plan) bool { return (!p.Small || pg.Scheme.K == 1) && p.Lowers(t, pg) })
}
