package model

import (
	"slices"
	"time"
)

// No default operation of one store removes a version from another, unless a client has deleted it. The reference lets
// the lifecycle rules and null versions of any site excuse a missing version. These checks ask whose they were.

// checkCopyRemoval checks that a site has its own reason, or a client's delete, for no longer listing a version.
func (s *site) checkCopyRemoval(v *version) {
	r, p := s.world.ref, v.on(s.name)
	clientDeleted := !p.deleted.IsZero() || !p.mayBeDeleted.IsZero() || p.deleteSent
	if v.marker || p.seen.IsZero() || clientDeleted {
		return
	}
	isNull := v.id == nullID
	removes := func(rule *lifecycleRule) bool {
		markerMayReplace := rule.current > 0 && isNull
		return rule.noncurrent > 0 || markerMayReplace
	}
	unanswered := func(o *version) bool { return o != v && !o.acknowledged }
	mayHaveUnknownWrite := v.bucket == importedBucket || slices.ContainsFunc(r.versionsOf(v.bucket, v.key), unanswered)
	mayBeOverwritten := isNull && mayHaveUnknownWrite
	if !r.runsRule(s.name, v.bucket, removes) && !mayBeOverwritten {
		s.world.violate(CopyRemoved, "%s no longer lists %v, which no client has deleted and no rule of its own has expired", s.name, v)
	}
}

// checkExpiryMarker checks that a delete marker that no client has made is that of the site's own lifecycle rule.
func (s *site) checkExpiryMarker(bucket string, e entry) {
	w, r := s.world, s.world.ref
	if r.runsRule(s.name, bucket, func(rule *lifecycleRule) bool { return rule.current > 0 }) {
		return
	}
	// Senders recognize such a marker by its number. A day of the model is shorter than the lead of restored numbers.
	unnumbered := bucket == importedBucket ||
		slices.ContainsFunc(r.versionsOf(bucket, e.Key), func(v *version) bool { return v.id == nullID })
	if !w.excused(CopyRemoved, "the number of a marker may not show its cause", unnumbered || r.clocksWrong || len(r.rolledBackAt) > 0) {
		w.violate(CopyRemoved, "the lifecycle rule of another site has hidden %s/%s at %s", bucket, e.Key, s.name)
	}
}

// runsRule reports whether a site has ever had a lifecycle rule with some property, or may have shared the home of a site
// that had one.
func (r *reference) runsRule(site, bucket string, property func(*lifecycleRule) bool) bool {
	mirrored := func(site string) bool {
		return slices.ContainsFunc(r.flows, func(f *flow) bool { return f.bucket == "" && f.from == site })
	}
	sends := func(site string) bool {
		return slices.ContainsFunc(r.flows, func(f *flow) bool { return f.from == site && f.carries(bucket) })
	}
	return r.hasRule(bucket, func(rule *lifecycleRule) bool {
		mayShareHome := r.everHomed && sends(site) && sends(rule.site) // a site without a rule back cannot share one
		return (rule.site == site || (mirrored(site) && mirrored(rule.site)) || mayShareHome) && property(rule)
	})
}

// mayHaveReached reports whether a version was written at a site, or may have been sent there.
func (r *reference) mayHaveReached(v *version, site string) bool {
	return v.origin == site || v.bucket == importedBucket || r.receives(site, v.bucket)
}

// receives reports whether another site has ever sent a bucket to a site.
func (r *reference) receives(site, bucket string) bool {
	return slices.ContainsFunc(r.flows, func(f *flow) bool { return f.to == site && f.carries(bucket) })
}

// mayHaveAssignedID reports whether a site may list a null version under an ID, because it has met another one.
func (r *reference) mayHaveAssignedID(v *version, site string) bool {
	isRival := func(o *version) bool { return o != v && (o.id == nullID || !o.acknowledged) }
	hasRival := slices.ContainsFunc(r.versionsOf(v.bucket, v.key), isRival)
	// The marker of a lifecycle rule can be a null version, too.
	return r.receives(site, v.bucket) && (hasRival || r.hasRule(v.bucket, anyRule))
}

// formerNull returns the write that an entry shows under another ID than the known one, or nil. candidates are the writes
// that look like it.
func (r *reference) formerNull(candidates []*version, e entry, site string) *version {
	for _, v := range candidates {
		mayHaveGotID := v.id == nullID && r.mayHaveAssignedID(v, site)
		mayBeNull := e.VersionID == nullID && !v.acknowledged && len(r.flows) > 0
		otherKind := mayHaveGotID || mayBeNull
		// Markers have no size by which to tell them apart.
		sameDate := !v.marker || r.clocksWrong || e.LastModified.Sub(v.at).Abs() < 2*time.Second
		if otherKind && sameDate {
			return v
		}
	}
	return nil
}
