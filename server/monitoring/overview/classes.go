package overview

import (
	"slices"
	"strings"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
)

// PGs counts the placement groups of each class and scheme by their health.
func PGs(t *cluster.Topology) (out []status.PGs) {
	at := map[string]int{}
	for _, pg := range t.PGs {
		name := string(pg.Class) + " " + pg.Scheme.String()
		i, ok := at[name]
		if !ok {
			i = len(out)
			at[name] = i
			out = append(out, status.PGs{Class: string(pg.Class), Scheme: pg.Scheme.String()})
		}
		out[i].Count++
		down, dirty := uint64(0), false
		for n, id := range pg.Drives {
			if t.Drives[id].State != cluster.DriveActive {
				down |= 1 << n
			}
			dirty = dirty || pg.DirtySince[n] != 0
		}
		switch {
		case !placement.Durable(t, &pg, 0): // it ignores drives that are down
			out[i].Refused++
		case down != 0 || dirty:
			out[i].Degraded++
		default:
			out[i].Healthy++
		}
	}
	slices.SortFunc(out, func(a, b status.PGs) int { return strings.Compare(a.Class+a.Scheme, b.Class+b.Scheme) })
	return out
}

// Classes returns the classes that objects can be put in.
func Classes() []storage.StorageClass {
	return []storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.GlacierIR, storage.Glacier, storage.DeepArchive}
}

// Plans returns which failures the classes survive: only those that shards, metadata and encryption keys all
// survive. It assumes that all drives work and have their shards: Protection describes the present state.
func Plans(e Evidence) (out []status.Plan) {
	drives, others := e.Topology.SortedDrives(), metadataSurvives(e.Topology)
	if e.KeysOnOneDisk {
		others = placement.NoTolerance()
	}
	for _, id := range plan.WillNeedReencoding(e.Topology) { // until there are better groups, all data of the class is in these
		if !slices.Contains(e.Outdated, id) && e.Occupied[placement.SameTarget(e.Topology.PGs[id].Class)] {
			e.Unrewritten = append(slices.Clip(e.Unrewritten), id)
		}
	}
	for _, class := range Classes() {
		large, err := placement.PlanFor(e.Topology.Protection, class, drives, false)
		if err != nil {
			continue
		}
		p := status.Plan{Class: string(class), Scheme: large.Scheme.String(), Target: large.Target, Overhead: float64(large.Scheme.Shards()) / float64(large.Scheme.K)}
		if promise, err := placement.PromiseOf(e.Topology.Protection, class, drives, others); err == nil {
			shards := e.limitToUnrewritten(class, promise.Shards)
			p.Survives, p.ShardsSurvive = shards.And(promise.All).String(), shards.String()
			p.Met, p.Why = promise.Reached, promise.Why
		}
		if small, err := placement.PlanFor(e.Topology.Protection, class, drives, true); err == nil {
			p.Small = small.Scheme.String()
		}
		out = append(out, p)
	}
	return out
}

// limitToUnrewritten lowers what new data of a class survives to what its older data does.
func (e *Evidence) limitToUnrewritten(class storage.StorageClass, s placement.Survival) placement.Survival {
	for _, id := range e.Unrewritten {
		if pg, ok := e.Topology.PGs[id]; ok && placement.SameTarget(pg.Class) == placement.SameTarget(class) {
			s = s.And(layoutSurvives(e.Topology, &pg))
		}
	}
	return s
}

// layoutSurvives returns what a group survives while each of its drives is a disk that works and has its shards.
func layoutSurvives(t *cluster.Topology, pg *cluster.PG) placement.Survival {
	var shards [][]placement.Location
	for _, drive := range pg.Drives {
		if d := t.Drives[drive]; d.State != cluster.DriveRemoved {
			shards = append(shards, []placement.Location{locationOf(&d)})
		}
	}
	return placement.ToleranceOf(shards, int(pg.Scheme.K))
}

// metadataSurvives returns which failures all groups survive while all their voters are up. Like the plan of a class,
// that does not change during an outage. A voter whose drive was replaced never returns, so it counts as lost.
func metadataSurvives(t *cluster.Topology) placement.Survival {
	var weakest *placement.Survival
	for _, g := range t.Groups {
		var voters []cluster.Drive
		var existing [][]placement.Location
		for _, r := range g.Replicas {
			if r.Voter {
				d := t.Drives[r.Drive]
				if d.State != cluster.DriveRemoved {
					existing = append(existing, []placement.Location{locationOf(&d)})
				}
				d.State = cluster.DriveActive
				voters = append(voters, d)
			}
		}
		s := placement.VotersSurvive(voters, placement.HasPairs(t))
		if len(existing) < len(voters) {
			s = s.And(placement.ToleranceOf(existing, placement.VotersNeeded(voters, placement.HasPairs(t))))
		}
		if weakest != nil {
			s = weakest.And(s)
		}
		weakest = &s
	}
	if weakest == nil {
		return placement.VotersSurvive(nil, false)
	}
	return *weakest
}

// IsClassRelevant reports whether a class is the default one or contains something. Of the classes that share their
// placement groups, only one matters.
func IsClassRelevant(p *status.Plan, u *status.Usage) bool {
	class := storage.StorageClass(p.Class)
	if class == storage.Standard {
		return true
	}
	for _, k := range u.Classes {
		if k.Class == p.Class && k.Objects+k.Versions+k.Uploads > 0 {
			return class == placement.SameTarget(class) || !representsSharedGroups(placement.SameTarget(class), u)
		}
	}
	return false
}

// representsSharedGroups reports whether a class contains something, so that it stands for the classes with the same
// target.
func representsSharedGroups(class storage.StorageClass, u *status.Usage) bool {
	for _, k := range u.Classes {
		if k.Class == string(class) && k.Objects+k.Versions+k.Uploads > 0 {
			return true
		}
	}
	return false
}

// classesInUse returns a function that reports whether the placement groups of a class may contain data.
func classesInUse(u *status.Usage) func(storage.StorageClass) bool {
	return func(class storage.StorageClass) bool {
		return u.Partial || slices.ContainsFunc(u.Classes, func(k status.ClassUsage) bool {
			return k.Objects+k.Versions+k.Uploads > 0 && usesGroupsOf(storage.StorageClass(k.Class), class)
		})
	}
}

// usesGroupsOf reports whether objects of a class may be in the placement groups of another one. The tiers of
// INTELLIGENT_TIERING use those of all classes that span the zones.
func usesGroupsOf(class, other storage.StorageClass) bool {
	return placement.SameTarget(class) == placement.SameTarget(other) || class == storage.IntelligentTiering && other != storage.OnezoneIA
}
