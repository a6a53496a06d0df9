package lifecycle

import (
	"strings"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/placement"
)

// Days without access after which INTELLIGENT_TIERING moves an object. The archive tiers have no defaults.
const (
	infrequentTierDays     = 30
	archiveInstantTierDays = 90
)

// TieringRule is the rule name for tier changes, because INTELLIGENT_TIERING itself causes them and not a rule.
const TieringRule = string(storage.IntelligentTiering)

// Tier returns the new tier of a tier change. Each tier stores its data in a different class.
func (a Action) Tier() metapb.Tiering_Tier {
	for tier := metapb.Tiering_INFREQUENT; tier <= metapb.Tiering_DEEP_ARCHIVE; tier++ {
		if placement.PlaceOf(storage.IntelligentTiering, tier) == a.Class {
			return tier
		}
	}
	return metapb.Tiering_FREQUENT
}

// Tiers enables tier changes, for a bucket with objects in INTELLIGENT_TIERING. configs are the tiering configurations
// of the bucket, which the caller must not change. Tiers returns r, which must not be in use yet.
func (r *Rules) Tiers(configs []*metapb.TieringConfig) *Rules {
	r.tiered = true
	for _, c := range configs {
		if !c.GetDisabled() {
			r.tiering = append(r.tiering, c)
		}
	}
	return r
}

// tier returns the tier change that is due for an object. An object moves to the coldest tier for which it has not been
// read long enough, and back after it has been read. From an archive tier, only a restore moves it back. Like all
// actions, a tier change is due at midnight.
func (r *Rules) tier(o *Object, nowMS int64) Action {
	if !r.tiered || o.Class != storage.IntelligentTiering || o.Marker || o.Kind == Upload || o.Size < MinimumBytes {
		return Action{}
	}
	to, due := r.coldest(o, nowMS)
	switch archived := o.Tier == metapb.Tiering_ARCHIVE || o.Tier == metapb.Tiering_DEEP_ARCHIVE; {
	case archived && o.RestoredMS != 0:
		to, due = metapb.Tiering_FREQUENT, NextMidnight(o.RestoredMS, r.dayMS)
	case archived && to < o.Tier:
		return Action{}
	case to < o.Tier: // it has been read meanwhile
		due = NextMidnight(o.AccessedMS, r.dayMS)
	}
	if to == o.Tier || due > nowMS {
		return Action{}
	}
	return Action{What: Retier, Class: placement.PlaceOf(o.Class, to), Rule: TieringRule, DueMS: due}
}

// coldest returns the coldest tier for which an object has not been read long enough, and since when that has been the
// case. It returns FREQUENT if there is none.
func (r *Rules) coldest(o *Object, nowMS int64) (to metapb.Tiering_Tier, dueMS int64) {
	add := func(tier metapb.Tiering_Tier, days uint32) {
		if due := after(o.AccessedMS, days, r.dayMS); days > 0 && due <= nowMS && (tier > to || tier == to && due < dueMS) {
			to, dueMS = tier, due
		}
	}
	add(metapb.Tiering_INFREQUENT, infrequentTierDays)
	add(metapb.Tiering_ARCHIVE_INSTANT, archiveInstantTierDays)
	for _, c := range r.tiering {
		if strings.HasPrefix(string(o.Key), c.GetFilter().GetPrefix()) && matches(c.GetFilter(), o) {
			add(metapb.Tiering_ARCHIVE, c.ArchiveDays)
			add(metapb.Tiering_DEEP_ARCHIVE, c.DeepArchiveDays)
		}
	}
	return to, dueMS
}

// mayLeave reports whether a version can move from its tier to a class. From an archive tier, it can only move to an
// archive class that is at least as deep, and not while it is being restored.
func mayLeave(o *Object, to storage.StorageClass, nowMS int64) bool {
	if o.Class != storage.IntelligentTiering || o.RestoredMS != 0 && o.RestoredMS <= nowMS {
		return true
	}
	if o.RestoredMS > nowMS {
		return false
	}
	switch o.Tier {
	case metapb.Tiering_ARCHIVE:
		return to == storage.Glacier || to == storage.DeepArchive
	case metapb.Tiering_DEEP_ARCHIVE:
		return to == storage.DeepArchive
	}
	return true
}
