package plan

import (
	"maps"
	"slices"
	"sort"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// colderClasses returns the keys of topology.Protection.Classes for which placement.IsColder is true.
func colderClasses() []storage.StorageClass {
	return []storage.StorageClass{storage.StandardIA, storage.Glacier}
}

// ClassDrives returns the topology.Protection.ClassDrives that the drives of t allow with the levels p, regardless of
// space. As in LimitToMedium, it does not rise if a class would have to leave its medium.
func ClassDrives(t *topology.Topology, p topology.Protection) int {
	want := promisedDrives(t, p)
	if want > p.ClassDrives && limitingClass(t, p, want) != "" {
		return max(1, p.ClassDrives)
	}
	return want
}

// promisedDrives returns how many drives both STANDARD and the metadata survive at the store's level. More parity in
// the colder classes would not let the store survive more.
func promisedDrives(t *topology.Topology, p topology.Protection) int {
	if p.Store.Mode != topology.LevelAuto && p.Store.Mode != topology.LevelUnset {
		return 1 // a chosen level applies to all classes
	}
	spare := spareVoters(t, p)
	p.Classes = nil
	standard, _ := placement.PromiseOf(p, storage.Standard, placement.ShardDrives(t)) // without drives, it survives nothing
	return max(1, min(standard.Shards.Drives, spare))
}

// spareVoters returns how many voters a group can lose when they are where the levels p want them.
func spareVoters(t *topology.Topology, p topology.Protection) int {
	t = new(*t)
	t.Protection = p
	var voters []topology.Drive
	for _, replica := range IdealReplicas(t, 0) {
		if replica.Voter {
			voters = append(voters, t.Drives[replica.Drive])
		}
	}
	return len(voters) - placement.VotersNeeded(t, voters)
}

// limitingClass returns a class that would have to leave its medium to survive so many drives, or "".
func limitingClass(t *topology.Topology, p topology.Protection, classDrives int) storage.StorageClass {
	raised, drives := p, placement.ShardDrives(t)
	raised.ClassDrives = classDrives
	for _, class := range colderClasses() {
		if p.MediumOf(class) != "" && suitsMedium(p, class, drives) && !suitsMedium(raised, class, drives) {
			return class
		}
	}
	return ""
}

// Shortfall says why colder classes survive fewer failed drives than STANDARD, although no operator has chosen that.
type Shortfall struct {
	Classes  []storage.StorageClass // empty if there is no lasting shortfall
	Limiting storage.StorageClass   // its medium has too few drives; if "", space is missing
	RewriteSpace
}

// RewriteSpace describes the drives of a class after a rewrite.
type RewriteSpace struct {
	FillPercent  int   // up to fillPercentMax
	MissingBytes int64 // to free on them, so that they stay below autoFillMax
}

// ShortfallOf returns what keeps AdaptToDrives from protecting the colder classes like STANDARD.
func ShortfallOf(t *topology.Topology, load placement.Load) (s Shortfall) {
	raised, drives := t.Protection, placement.ShardDrives(t)
	if raised.ClassDrives >= placement.VotersWanted/2 { // no store survives more
		return s
	}
	raised.ClassDrives = promisedDrives(t, raised)
	s.Classes = slices.DeleteFunc(colderClasses(), func(class storage.StorageClass) bool {
		now, _ := placement.PromiseOf(t.Protection, class, drives) // both fail only without drives
		then, _ := placement.PromiseOf(raised, class, drives)
		return now.Shards.Drives >= then.Shards.Drives
	})
	if len(s.Classes) == 0 {
		return Shortfall{}
	}
	if s.Limiting = limitingClass(t, t.Protection, raised.ClassDrives); s.Limiting == "" && countsAll(load, drives) {
		s.RewriteSpace = spaceForColderClasses(t, raised, load)
	}
	if s.Limiting == "" && s.MissingBytes == 0 {
		return Shortfall{}
	}
	return s
}

// uploadShare is the part of the drives that the rewrite for ClassDrives leaves to uploads: one part in this many. Each
// change that cairn accepts leaves more in the end.
const uploadShare = 25

// RewriteAwaitsSpace reports whether a group that has less parity than ClassDrives must keep its data for now. The plan
// assumed that originals are freed, but a download or a snapshot can retain them. Repairs never wait.
func RewriteAwaitsSpace(t *topology.Topology, spaces placement.Spaces, pg *topology.PG) bool {
	needsRepair := func(id storage.DriveID) bool {
		return placement.IsLeaving(t, id) || t.Drives[id].State == topology.DriveRemoved
	}
	if !placement.IsColder(pg.Class) || pg.Temporary || pg.Scheme.M == 0 || int(pg.Scheme.M) >= t.Protection.ClassDrives ||
		slices.ContainsFunc(pg.Drives, needsRepair) {
		return false
	}
	drives := placement.ShardDrives(t)
	p, err := placement.PlanFor(t.Protection, pg.Class, drives, pg.Scheme.K == 1)
	if err != nil || p.Scheme.M <= pg.Scheme.M {
		return false
	}
	free, total := map[storage.DriveID]int64{}, map[storage.DriveID]int64{}
	for _, d := range p.OnMedium(drives) {
		free[d.ID], total[d.ID] = spaces[d.ID].Free+spaces[d.ID].Headroom, spaces[d.ID].Total
	}
	usable := func(bytes map[storage.DriveID]int64) int64 { // no stripe can use the excess of one large drive
		return placement.UsableBytes(placement.Capacity(t.Protection, pg.Class, drives, bytes))
	}
	almostFull := func(d topology.Drive) bool { return free[d.ID] < total[d.ID]/uploadShare } // much cheaper than usable
	return slices.ContainsFunc(drives, almostFull) && usable(free) < usable(total)/uploadShare
}

// fillPercentMax limits the search for RewriteSpace.FillPercent.
const fillPercentMax = 1000

// spaceForColderClasses returns the space of the colder class that lacks the most if the store changes to the levels
// next. It counts only the drives that a class prefers, so that archives do not overflow their cold drives unasked.
func spaceForColderClasses(t *topology.Topology, next topology.Protection, load placement.Load) (worst RewriteSpace) {
	r := rewriteFor(t, next, load)
	for _, class := range colderClasses() {
		if r.moving[class].Bytes == 0 {
			continue
		}
		if s := r.spaceFor(class); s.MissingBytes > worst.MissingBytes {
			worst = s
		}
	}
	return worst
}

// plannedRewrite divides the stored data into that which other levels rewrite, and the rest. The rest counts with its
// real size, because an older scheme can take more space than the planned one.
type plannedRewrite struct {
	next           topology.Protection
	drives         []topology.Drive
	plans          map[storage.StorageClass]placement.Plan
	moving         map[storage.StorageClass]placement.Stored
	space, staying map[storage.DriveID]int64 // bytes for all shards, and of those that stay
}

func rewriteFor(t *topology.Topology, next topology.Protection, load placement.Load) *plannedRewrite {
	r := &plannedRewrite{
		next: next, drives: placement.ShardDrives(t), plans: map[storage.StorageClass]placement.Plan{},
		moving: map[storage.StorageClass]placement.Stored{}, staying: map[storage.DriveID]int64{},
	}
	r.space = shardSpace(r.drives, load)
	for id, pg := range t.PGs {
		class := placement.SameTarget(pg.Class)
		if _, known := r.plans[class]; !known {
			r.plans[class], _ = placement.PlanFor(next, class, r.drives, false) // it fails only without drives
		}
		if r.plans[class].Fits(t, &pg) {
			for _, d := range pg.Drives {
				r.staying[d] += load.Sizes[d][id]
			}
		} else if bytes := load.ObjectBytes(&topology.Topology{PGs: map[storage.PGID]topology.PG{id: pg}}); bytes > 0 {
			data := r.moving[class]
			if data.Bytes += bytes; pg.Scheme.K == 1 {
				data.Small += bytes
			}
			r.moving[class] = data
		}
	}
	return r
}

// spaceFor returns the space for the data of a class, and of the classes that compete for its drives.
func (r *plannedRewrite) spaceFor(class storage.StorageClass) RewriteSpace {
	own, data, space := r.plans[class].Preferred(r.drives), maps.Clone(r.moving), map[storage.DriveID]int64{}
	maps.DeleteFunc(data, func(other storage.StorageClass, _ placement.Stored) bool {
		return len(r.plans[other].Preferred(own)) == 0
	})
	for other := range data {
		for _, d := range r.plans[other].Preferred(r.drives) {
			space[d.ID] = r.space[d.ID]
		}
	}
	s := RewriteSpace{FillPercent: sort.Search(fillPercentMax, func(percent int) bool {
		free := map[storage.DriveID]int64{}
		for id, bytes := range space {
			free[id] = max(0, bytes/100*int64(percent)-r.staying[id])
		}
		return placement.FillOf(r.next, r.drives, free, data).Max() <= 1
	})}
	for _, d := range own {
		s.MissingBytes += (space[d.ID]/100 + 1) * int64(max(0, s.FillPercent-100*autoFillMax))
	}
	return s
}
