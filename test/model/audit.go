package model

import (
	"bytes"
	"cmp"
	"errors"
	"net/http"
	"slices"
	"time"
)

// listing is the versions that a site has listed for a bucket, without the delete markers of lifecycle rules.
type listing map[*version]entry

// sorted returns the versions in the order of their requests.
func (l listing) sorted(r *reference) []*version {
	return filter(r.versions, l.has)
}

func (l listing) has(v *version) bool {
	_, ok := l[v]
	return ok
}

var errAbandoned = errors.New("the bucket must not be used any more")

// auditBucket lists a bucket, compares that with the reference, and adds what it has seen to the reference.
func (s *site) auditBucket(bucket string) (listing, error) {
	r := s.world.ref
	if r.abandoned[[2]string{s.name, bucket}] {
		return nil, errAbandoned
	}
	byKey, err := s.listVersions(bucket)
	if err != nil {
		return nil, err
	}
	s.observeDamage()
	found := listing{}
	for _, key := range sortedKeys(byKey) {
		s.auditKey(bucket, byKey[key], found)
	}
	for _, v := range r.versions {
		if v.bucket == bucket && !found.has(v) {
			s.auditMissing(v, found)
		}
	}
	return found, nil
}

// auditKey checks the entries of one key, and adds them to found.
func (s *site) auditKey(bucket string, entries []entry, found listing) {
	w, r := s.world, s.world.ref
	var newer *version // the entry before this one
	expired := false   // that entry is a delete marker that no client has made
	for _, e := range entries {
		v := r.identify(bucket, e, s.name)
		switch {
		case v == nil && !e.marker():
			w.violate(WrongData, "%s lists %s/%s with %d bytes, which no client has written", s.name, bucket, e.Key, e.Size)
		case v == nil && !r.hasRule(bucket, func(rule *lifecycleRule) bool { return rule.current > 0 }):
			w.violate(Hidden, "%s lists a delete marker for %s/%s that no client and no rule has made", s.name, bucket, e.Key)
		case v == nil:
			s.checkExpiryMarker(bucket, e)
			expired = true
			continue
		case found.has(v) && v.id != nullID:
			w.violate(WrongData, "%s lists %v twice", s.name, v)
		case !v.on(s.name).deleted.IsZero():
			w.violate(Returned, "%s lists %v, which was deleted there or must not arrive", s.name, v)
		case expired && newer == nil && !v.marker && !r.dueAsCurrent(v) && !r.expirable(v, s.name):
			w.violate(Hidden, "at %s, a lifecycle rule has hidden %v, which is not due", s.name, v)
		case v.marker && !v.acknowledged && r.hasRule(bucket, func(rule *lifecycleRule) bool { return rule.current > 0 }):
			// It may be the marker of a rule, which is directly above the version that has expired.
		case newer != nil && r.precedes(newer, v):
			w.violate(WrongOrder, "%s lists %v as newer than %v", s.name, newer, v)
		}
		if p := v.on(s.name); p.seen.IsZero() {
			p.seen = time.Now()
		}
		if v.on(s.name).otherID = ""; e.VersionID != v.id {
			v.on(s.name).otherID = e.VersionID
		}
		found[v], newer, expired = e, v, false
	}
}

// auditMissing checks that a site need not list a version.
func (s *site) auditMissing(v *version, found listing) {
	w, r := s.world, s.world.ref
	if !r.required(v, s.name) {
		s.checkCopyRemoval(v)
		return
	}
	if !v.marker || !r.hasRule(v.bucket, func(rule *lifecycleRule) bool { return rule.markers || rule.current > 0 }) {
		w.violate(Lost, "%s no longer lists %v", s.name, v)
	}
	// A rule removes a delete marker only when it hides nothing.
	for _, older := range found.sorted(r) {
		if older.key == v.key && !older.marker && r.precedes(older, v) {
			w.violate(Returned, "%s lists %v without the %v that has deleted it", s.name, older, v)
		}
	}
}

// identify returns the write that an entry shows, or nil. It learns the IDs of writes that had no response.
func (r *reference) identify(bucket string, e entry, site string) *version {
	candidates := filter(r.versionsOf(bucket, e.Key), func(v *version) bool {
		return v.marker == e.marker() && (v.marker || v.size == e.Size)
	})
	slices.Reverse(candidates)
	if e.marker() && e.VersionID == nullID {
		// Null markers cannot be told apart, and rules make them as well.
		candidates = filter(candidates, func(v *version) bool { return v.on(site).deleted.IsZero() })
	}
	if e.marker() && !r.clocksWrong {
		// A rule's marker must not pass for a later delete that got no response. Dates may be rounded down to seconds.
		candidates = filter(candidates, func(v *version) bool { return v.id != "" || v.at.Before(e.LastModified.Add(time.Second)) })
	}
	for _, id := range []string{e.VersionID, ""} {
		if i := slices.IndexFunc(candidates, func(v *version) bool { return v.id == id }); i >= 0 {
			candidates[i].id = e.VersionID
			return candidates[i]
		}
	}
	// The write-back has saved a write that its site has lost. The import brings it back with the old store's ID.
	if i := slices.IndexFunc(candidates, func(v *version) bool { return v.rolledBack }); i >= 0 && bucket == importedBucket {
		saved := *candidates[i]
		saved.id, saved.origin, saved.acknowledged, saved.rolledBack = e.VersionID, oldStore, false, false
		saved.tags, saved.sites = slices.Clone(saved.tags), map[string]*presence{}
		r.versions = append(r.versions, &saved)
		return &saved
	}
	return r.formerNull(candidates, e, site)
}

// idAt returns the ID by which a site knows a version.
func (v *version) idAt(site string) string { return cmp.Or(v.on(site).otherID, v.id) }

// properties is what a read shows of a version besides its data.
type properties struct {
	tag       string
	retention retention
	hold      bool
}

// errArchived is the result of reading a version that needs a restore first, or a key that an operator has disabled.
var errArchived = errors.New("the version cannot be read on purpose")

// read reads a version, and checks its bytes.
func (s *site) read(v *version) (response, error) {
	resp, err := s.send(request{method: http.MethodGet, bucket: v.bucket, key: v.key, query: query("versionId", v.idAt(s.name))})
	switch code := codeOf(err); {
	case code == "InvalidObjectState" || v.kms && (code == "KMS.DisabledException" || code == "KMS.KMSInvalidStateException"):
		return resp, errArchived
	case err != nil:
		return resp, err
	case v.idAt(s.name) == nullID && len(resp.body) != v.size && !s.world.ref.required(v, s.name):
		return resp, errArchived // replaced since the listing
	case !bytes.Equal(resp.body, content(v.size)):
		s.world.violate(WrongData, "%s returns %d other bytes for %v", s.name, len(resp.body), v)
	}
	return resp, nil
}

// auditVersion reads a version and its properties, and compares them with the reference.
func (s *site) auditVersion(v *version) (properties, error) {
	resp, err := s.read(v)
	if err != nil {
		return properties{}, err
	}
	got := properties{hold: resp.header.Get("X-Amz-Object-Lock-Legal-Hold") == "ON"}
	got.retention.compliance = resp.header.Get("X-Amz-Object-Lock-Mode") == "COMPLIANCE"
	got.retention.until, _ = time.Parse(time.RFC3339, resp.header.Get("X-Amz-Object-Lock-Retain-Until-Date")) // zero without a lock
	if resp.header.Get("X-Amz-Tagging-Count") != "" {
		var tags struct {
			Value string `xml:"TagSet>Tag>Value"`
		}
		tagging := query("tagging", "", "versionId", v.idAt(s.name))
		if err := s.sendXML(request{method: http.MethodGet, bucket: v.bucket, key: v.key, query: tagging}, &tags); err != nil {
			return got, err
		}
		got.tag = tags.Value
	}
	s.auditProperties(v, got)
	return got, nil
}

func (s *site) auditProperties(v *version, got properties) {
	w, p := s.world, v.on(s.name)
	i := slices.IndexFunc(v.tags, func(c tagChange) bool { return c.value == got.tag })
	if i < 0 || i < p.tags.value && v.tags[i].acknowledged && !w.ref.clocksWrong && v.bucket != importedBucket {
		w.violate(WrongData, "%s returns the tag %q for %v, want %q or a later one", s.name, got.tag, v, v.tags[p.tags.value].value)
	}
	if i > p.tags.value {
		p.tags = known(i)
	}
	s.auditRetention(v, got.retention)
	if p.hold.value && !got.hold && !v.holdRemoved {
		w.violate(LockBroken, "%s has lost the legal hold of %v", s.name, v)
	}
	if got.hold != p.hold.value {
		p.hold = known(got.hold)
	}
}

// auditRetention checks that a new retention is not shorter than the one that the site had.
func (s *site) auditRetention(v *version, got retention) {
	p := v.on(s.name)
	was := p.retention.value
	if time.Now().Before(was.until) && got.until.Before(was.until) && (was.compliance || !v.bypassed) {
		s.world.violate(LockBroken, "%s has shortened the retention of %v from %v to %v", s.name, v, was.until, got.until)
	}
	if got != was {
		p.retention = known(got)
	}
}

// audit checks everything that clients can see of a site. It returns the first error that kept it from checking
// something that the site must have. During faults, that is no failure.
func (s *site) audit() error {
	r := s.world.ref
	for _, bucket := range s.world.buckets() {
		found, err := s.auditBucket(bucket)
		if errors.Is(err, errAbandoned) {
			continue
		} else if err != nil {
			return err
		}
		for _, v := range found.sorted(r) {
			if v.marker || v.on(s.name).damaged {
				continue
			}
			if _, err := s.auditVersion(v); err != nil && !errors.Is(err, errArchived) && r.required(v, s.name) {
				return &readError{v, err}
			}
		}
	}
	return s.auditAccess()
}

// readError is the failed read of a version that a site lists and must have.
type readError struct {
	version *version
	err     error
}

func (e *readError) Error() string {
	return "reading " + e.version.String() + " fails with " + e.err.Error()
}
