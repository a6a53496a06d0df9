package model

import (
	"errors"
	"maps"
	"slices"
	"time"

	"cairn/server/status"
)

// bucketState is the entries of a bucket by key, the newest first. It includes the delete markers of lifecycle rules.
type bucketState map[string][]entry

// sameVersion ignores the storage class, which a restore does not revert, and the place among the other versions.
func (e entry) sameVersion(other entry) bool {
	e.StorageClass, e.IsLatest = other.StorageClass, other.IsLatest
	return e == other
}

// sameWrite also ignores the ID, because a deleted version returns with a new one if its own is taken.
func (e entry) sameWrite(other entry) bool {
	e.VersionID = other.VersionID
	return e.sameVersion(other)
}

// reissues reports whether a new entry is old under a new ID. Dates have whole seconds, so a copy or another delete
// marker can look the same. But a reissue gets one of the next numbers, so its ID begins with the same time.
func (e entry) reissues(old entry) bool {
	const timeDigits = 11
	if old.VersionID == nullID || e.VersionID == nullID {
		return e.sameWrite(old) && (!e.IsLatest || time.Since(e.LastModified) > time.Second)
	}
	return e.sameWrite(old) && e.VersionID[:timeDigits] == old.VersionID[:timeDigits]
}

func (e entry) in(all []entry) bool { return slices.ContainsFunc(all, e.sameVersion) }

func sameEntries(a, b []entry) bool {
	return slices.EqualFunc(a, b, func(a, b entry) bool { return a.sameVersion(b) && a.IsLatest == b.IsLatest })
}

// sameContent reports whether two lists of entries give a client the same current object, or both none.
func sameContent(a, b []entry) bool {
	current := func(all []entry) entry {
		if len(all) == 0 || all[0].marker() {
			return entry{}
		}
		return entry{Size: all[0].Size, ETag: all[0].ETag}
	}
	return current(a) == current(b)
}

func rememberMoment(c *call) error {
	_, err := c.site.recordMoment(c.Bucket, oneOf(c, shortMoment, 100*time.Millisecond, time.Second))
	return err
}

const shortMoment = 20 * time.Millisecond

// recordMoment records the state of a bucket for the next span of time, and for how long its history promises to keep
// it. Rules and other sites change a bucket at times that the model does not know, so it lists the bucket at both ends.
func (s *site) recordMoment(bucket string, span time.Duration) (*moment, error) {
	r := s.world.ref
	if r.clocksWrong || r.unanswered[bucket] {
		return nil, errSkip
	}
	var h status.History
	if err := s.runJSON(&h, "bucket history", bucket); err != nil {
		return nil, err
	}
	first, err := s.listVersions(bucket)
	if err != nil {
		return nil, err
	}
	// No change shares a millisecond with the moment.
	m := &moment{site: s.name, bucket: bucket, from: time.Now().Add(time.Millisecond), until: time.Now().Add(span - time.Millisecond)}
	m.secondary = s.name == r.secondary
	time.Sleep(span)
	if m.versions, err = s.auditBucket(bucket); err != nil {
		return nil, err
	}
	if m.state, err = s.listVersions(bucket); err != nil {
		return nil, err
	}
	if !maps.EqualFunc(first, m.state, sameEntries) {
		return nil, errors.New("the bucket is changing")
	}
	if !h.Since.IsZero() && h.NextAt.IsZero() && r.rolledBackAt[s.name].IsZero() {
		m.keptUntil = m.from.Add(time.Duration(h.Days) * lifecycleDay)
	}
	r.moments = append(r.moments, m)
	return m, nil
}

// moments returns those of the step's bucket at its site.
func (c *call) moments() []*moment {
	return filter(c.ref.moments, func(m *moment) bool { return m.site == c.site.name && m.bucket == c.Bucket })
}
