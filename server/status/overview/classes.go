package overview

import (
	"fmt"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// PGs counts the placement groups of each class and scheme by their health.
func PGs(t *topology.Topology) (out []status.PGs) {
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
			if t.Drives[id].State != topology.DriveActive {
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

// Plans returns the schemes and targets of the classes. AddProtection adds what they survive.
func Plans(t *topology.Topology) (out []status.Plan) {
	drives := t.SortedDrives()
	for _, class := range Classes() {
		large, err := placement.PlanFor(t.Protection, class, drives, false)
		if err != nil {
			continue
		}
		p := status.Plan{Class: string(class), Scheme: large.Scheme.String(), Target: large.Target, Overhead: float64(large.Scheme.Shards()) / float64(large.Scheme.K)}
		if promise, err := placement.PromiseOf(t.Protection, class, drives); err == nil {
			p.Met, p.Why = promise.Reached, promise.Why
		}
		if small, err := placement.PlanFor(t.Protection, class, drives, true); err == nil {
			p.Small = small.Scheme.String()
		}
		out = append(out, p)
	}
	return out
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

// HasObjects reports whether the placement groups of a class may contain objects.
func HasObjects(u *status.Usage, class storage.StorageClass) bool {
	return u.Partial || slices.ContainsFunc(u.Classes, func(k status.ClassUsage) bool {
		return k.Objects+k.Versions+k.Uploads > 0 && usesGroupsOf(storage.StorageClass(k.Class), class)
	})
}

// usesGroupsOf reports whether objects of a class may be in the placement groups of another one. The tiers of
// INTELLIGENT_TIERING use those of all classes that span the zones.
func usesGroupsOf(class, other storage.StorageClass) bool {
	return placement.SameTarget(class) == placement.SameTarget(other) || class == storage.IntelligentTiering && other != storage.OnezoneIA
}

// sentencesByClass formats each different text about the levelKeys with the names of its classes. It skips empty texts.
func sentencesByClass(format string, about func(storage.StorageClass) string) (all []string) {
	classes := map[string][]storage.StorageClass{}
	for _, class := range levelKeys() {
		text := about(class)
		if classes[text] = append(classes[text], class); text != "" && len(classes[text]) == 1 {
			all = append(all, text)
		}
	}
	for i, text := range all {
		names := "any class"
		if len(classes) > 1 {
			names = strings.Join(classesSharingGroups(classes[text]...), ", ")
		}
		all[i] = fmt.Sprintf(format, names, text)
	}
	return all
}
