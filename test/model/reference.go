package model

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// reference is what clients and operators were told, and what follows from that by the manual. It does not predict the
// state of a site. It records facts with their times, and derives what a site must have and what it must not have.
// Everything else, such as a write without a response, may be there or not. This file imports nothing of cairn.
type reference struct {
	versions       []*version // in the order of their requests
	uploads        []*upload
	rules          []*lifecycleRule
	flows          []*flow
	grants         []*grant
	moments        []*moment
	primaryMoments []*moment // what the clients of a pair of stores saw. They stay true when a site goes back in time
	writes         int
	clocksWrong    bool            // at some time, so the order of changes at different sites is open
	unanswered     map[string]bool // by bucket: a write has had no response since everything last settled
	primary        string
	secondary      string
	rolesSince     time.Time
	rolledBackAt   map[string]time.Time // by site: when it last went back in time
	everMirrored   bool
	everHomed      bool               // a bucket may have had a home
	clockFarAhead  bool               // at some time, by more than replication accepts
	roleUnknown    bool               // a change of the roles has had no clear result
	abandoned      map[[2]string]bool // by site and bucket: the manual says not to use it any more, or a restore has no clear result
	bucketsEnded   map[[2]string]bool // by site and bucket: it was deleted with all that other sites had of it
}

func newReference() *reference {
	return &reference{unanswered: map[string]bool{}, rolledBackAt: map[string]time.Time{}, abandoned: map[[2]string]bool{}, bucketsEnded: map[[2]string]bool{}}
}

const nullID = "null"

// version is one write: an object version or a delete marker.
type version struct {
	bucket, key  string
	id           string // empty until a response or a listing shows it
	marker       bool
	size         int // unique for the key, so that a listing identifies a write without its ID. It also defines the bytes
	origin       string
	at           time.Time // of the request
	begun        time.Time // of its multipart upload, which S3 takes for its date
	acknowledged bool
	fewerCopies  bool        // its class is not STANDARD
	kms          bool        // encrypted with SSE-KMS, which not every replication rule includes
	tags         []tagChange // in the order of their requests
	bypassed     bool        // a client may have bypassed its GOVERNANCE retention
	holdRemoved  bool        // a client may have removed its legal hold
	rolledBack   bool        // its origin has gone back to a time before it
	sites        map[string]*presence
}

// presence is what is known about a version at one site. A zero time means that this has not happened.
type presence struct {
	seen         time.Time // it was acknowledged or listed
	deleted      time.Time // its removal was acknowledged or observed, so it must never be listed again
	mayBeDeleted time.Time // a client has sent its delete to this site
	bucketEnded  time.Time // its bucket was last deleted there, which frees its data even if another site sends it again
	lastDelete   time.Time // of the latest request to delete it
	deleteSent   bool      // another site may replicate its delete to this one
	otherID      string    // under which the site has last listed a null version that has met another one
	noTombstone  bool      // the site has gone back to before the rule that sent it, so its delete there may not be final
	damaged      bool      // its data may be lost, because faults have exceeded the promise
	tags         fact[int] // index of the oldest tag change that it may still show
	retention    fact[retention]
	hold         fact[bool]
}

// fact is a value that has been known since some time.
type fact[T any] struct {
	value T
	since time.Time
}

func known[T any](value T) fact[T] { return fact[T]{value, time.Now()} }

// forgetSince forgets the fact if it is not older than t.
func (f *fact[T]) forgetSince(t time.Time) {
	if !f.since.Before(t) {
		*f = fact[T]{}
	}
}

type retention struct {
	until      time.Time
	compliance bool
}

type tagChange struct {
	value        string
	acknowledged bool
}

func (v *version) String() string {
	what := fmt.Sprintf("%d bytes", v.size)
	if v.marker {
		what = "delete marker"
	}
	return fmt.Sprintf("%s/%s (%s, written at %s at %s)", v.bucket, v.key, what, v.origin, v.at.UTC().Format("15:04:05.0"))
}

// date returns the time from which lifecycle rules count. S3 has dates in whole seconds.
func (v *version) date() time.Time { return cmp.Or(v.begun, v.at).Truncate(time.Second) }

func (v *version) on(site string) *presence {
	if v.sites[site] == nil {
		v.sites[site] = &presence{}
	}
	return v.sites[site]
}

// content returns the bytes of every write of a size.
func content(size int) []byte {
	p := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8), byte(size >> 16)}).Read(p) // never fails
	return p
}

// uniqueSize returns a size of at least base bytes that no write has had.
func (r *reference) uniqueSize(base int) int {
	r.writes++
	return base + r.writes
}

func (r *reference) versionsOf(bucket, key string) []*version {
	return filter(r.versions, func(v *version) bool { return v.bucket == bucket && v.key == key })
}

// recordWrite records a write that was not rejected. id is empty if there was no response.
func (r *reference) recordWrite(v *version, id string) {
	v.id, v.acknowledged, v.sites = id, id != "", map[string]*presence{}
	v.tags = []tagChange{{"", true}}
	if v.acknowledged {
		v.on(v.origin).seen = time.Now()
	} else {
		r.unanswered[v.bucket] = true
	}
	if id == nullID || id == "" {
		for _, old := range r.versionsOf(v.bucket, v.key) {
			if old.id == nullID && r.mayHaveReached(old, v.origin) {
				certain := v.acknowledged && !old.on(v.origin).seen.IsZero() && !r.mayHaveAssignedID(old, v.origin)
				r.recordDelete(old, v.origin, certain)
			}
		}
	}
	r.versions = append(r.versions, v)
}

// recordDelete records the permanent delete of a version, which was not rejected.
func (r *reference) recordDelete(v *version, site string, acknowledged bool) {
	p := v.on(site)
	if p.mayBeDeleted.IsZero() {
		p.mayBeDeleted = time.Now()
	}
	p.lastDelete = time.Now()
	if acknowledged && p.deleted.IsZero() && !p.noTombstone {
		p.deleted = time.Now()
	}
	r.unanswered[v.bucket] = r.unanswered[v.bucket] || !acknowledged
	r.spreadDeletes()
}

// recordExpiredMarker records that a rule has removed a delete marker. Another site sends it back if that gets a
// version that the marker would hide (docs/reference/replication.md, "Lifecycle rules").
func (r *reference) recordExpiredMarker(v *version, site string) {
	r.recordDelete(v, site, true)
	if slices.ContainsFunc(r.flows, func(f *flow) bool { return f.to == site && f.carries(v.bucket) }) {
		v.on(site).deleted = time.Time{}
	}
}

// moment is the state of a bucket at one site, in a span of time without changes.
type moment struct {
	site, bucket string
	from, until  time.Time
	secondary    bool // the site had that role
	state        bucketState
	versions     listing
	keptUntil    time.Time // a restore must be possible until then; zero without such a promise
}

// recordReturn records that a version is there after the restore of its bucket, even if it was deleted.
func (r *reference) recordReturn(v *version, site string) {
	if p := v.on(site); !p.mayBeDeleted.IsZero() {
		p.seen, p.deleted, p.mayBeDeleted = time.Now(), time.Time{}, time.Time{}
	}
}

// recordBucketDelete records that an empty bucket was deleted, or may have been.
func (r *reference) recordBucketDelete(site, bucket string, acknowledged bool) {
	// A primary deletes the bucket of both stores. Any other destination is filled again.
	ended := acknowledged && site == r.primary && !r.roleUnknown &&
		!slices.ContainsFunc(r.flows, func(f *flow) bool {
			return (f.to == site || f.to == r.secondary && f.from != site) && f.bucket == bucket
		})
	r.bucketsEnded[[2]string{site, bucket}] = true
	r.moments = filter(r.moments, func(m *moment) bool { return m.bucket != bucket })
	for _, v := range filter(r.versions, func(v *version) bool { return v.bucket == bucket }) {
		v.on(site).bucketEnded = time.Now()
		if p := v.on(site); !ended {
			p.seen, p.deleted, p.mayBeDeleted = time.Time{}, time.Time{}, time.Time{}
			p.tags, p.retention, p.hold = fact[int]{}, fact[retention]{}, fact[bool]{}
		} else if p.deleted.IsZero() {
			p.deleted = time.Now()
		}
		if p := v.on(r.secondary); !ended && r.everMirrored {
			p.deleted = time.Time{}
		}
	}
	r.recordAccess(r.publicGrant(bucket), site, accessRevoked, false)
	r.uploads = filter(r.uploads, func(u *upload) bool { return u.site != site || u.bucket != bucket })
}

// setRoles records the roles in a whole store. Without certainty, they may be the other way around.
func (r *reference) setRoles(primary, secondary string, certain bool) {
	r.primary, r.secondary, r.roleUnknown, r.rolesSince = primary, secondary, r.roleUnknown || !certain, time.Now()
	r.replaceAccess(secondary, primary)
	if !certain {
		r.replaceAccess(primary, secondary)
	}
	r.reopenBuckets(primary)
	r.reopenBuckets(secondary)
}

// locked reports whether a lock prevents the delete of a version at a site.
func (v *version) locked(site string, bypass bool) bool {
	p := v.on(site)
	retained := time.Now().Before(p.retention.value.until) && (p.retention.value.compliance || !bypass && !v.bypassed)
	return retained || p.hold.value && !v.holdRemoved
}

// required reports whether a site must list a version. A null marker also stands for a delete in a bucket without
// versioning, which leaves nothing.
func (r *reference) required(v *version, site string) bool {
	p := v.on(site)
	return !p.seen.IsZero() && p.deleted.IsZero() && !r.removable(v, site) && !(v.marker && v.id == nullID)
}

// mayLack reports whether a site that must have received a version may lack it anyway.
func (r *reference) mayLack(v *version, site string) bool {
	// Markers may have been removed by a rule, and a null marker may stand for a delete without versioning.
	if v.marker && (v.id == nullID || r.hasRule(v.bucket, anyRule)) {
		return true
	}
	return !v.on(site).deleted.IsZero() || r.removable(v, site) || r.removable(v, v.origin) || v.on(v.origin).damaged
}

// removable reports whether something may have removed a version from a site.
func (r *reference) removable(v *version, site string) bool {
	p := v.on(site)
	if !p.mayBeDeleted.IsZero() {
		return true
	}
	if v.locked(site, false) {
		return false
	}
	// An import or a late write without a response replaces a null version. checkCopyRemoval excuses only these two.
	replaced := v.id == nullID && slices.ContainsFunc(r.versionsOf(v.bucket, v.key), func(o *version) bool {
		return o != v && (o.id == nullID || o.id == "") && (!o.acknowledged || o.origin != v.origin && !r.precedes(o, v))
	})
	return p.deleteSent || replaced || r.expirable(v, site)
}

// concurrency is the distance below which the order of writes at different sites is open (docs/guides/migration.md).
const concurrency = 2 * time.Second

// precedes reports whether every site must regard a as older than b.
func (r *reference) precedes(a, b *version) bool {
	if a.origin == b.origin {
		return a.acknowledged && a.at.Before(b.at)
	}
	if restored := r.rolledBackAt[a.origin]; !a.at.Before(restored) && b.at.Before(restored.Add(time.Minute)) {
		return false // the version numbers of a restored store may be a minute ahead (docs/reference/guarantees.md)
	}
	return a.acknowledged && !r.clocksWrong && a.at.Add(concurrency).Before(b.at)
}

// rollBack records that a site has lost its changes since t, in a way that its operator has accepted. Other sites keep
// their obligations. dataKept is false if only the metadata went back, so that it may name data that is gone.
func (r *reference) rollBack(site string, t time.Time, dataKept bool) {
	r.rolledBackAt[site], r.moments = time.Now(), nil
	for _, v := range r.versions {
		p := v.on(site)
		p.noTombstone = p.noTombstone || v.origin == site && v.at.Before(t) &&
			slices.ContainsFunc(r.flows, func(f *flow) bool { return f.from == site && f.carries(v.bucket) && !f.period.from.Before(t) })
		if !dataKept && (r.removable(v, site) || !p.bucketEnded.Before(t)) {
			p.damaged = true
		}
		if !p.seen.Before(t) {
			p.seen, v.rolledBack = time.Time{}, v.rolledBack || v.origin == site
		}
		if !p.deleted.Before(t) {
			p.deleted = time.Time{}
		}
		p.otherID = ""
		p.tags.forgetSince(t)
		p.retention.forgetSince(t)
		p.hold.forgetSince(t)
	}
	for _, rule := range r.rules {
		rule.reviveSince(t)
	}
	for _, f := range r.flows {
		f.reviveSince(t)
		f.held = f.held && f.from != site
	}
	for _, g := range r.grants {
		g.on(site).forgetSince(t)
		for _, leak := range filter(g.leaks, func(l *leakedKey) bool { return l.site == site }) {
			leak.revoked.forgetSince(t)
		}
		for _, link := range g.linksOf(site) {
			link.ended.forgetSince(t)
		}
	}
	r.roleUnknown = r.roleUnknown || !r.rolesSince.Before(t)
	r.uploads = filter(r.uploads, func(u *upload) bool { return u.site != site })
	r.spreadDeletes()
}

// period is the time in which a rule may be in force.
type period struct {
	from, until time.Time // until is zero while it is in force
}

func (p *period) active() bool { return p.until.IsZero() }

func (p *period) end() {
	if p.active() {
		p.until = time.Now()
	}
}

func (p *period) reviveSince(t time.Time) {
	if !p.until.Before(t) {
		p.until = time.Time{}
	}
}

// covers reports whether the rule was in force at some time from due to last. A zero last is now.
func (p *period) covers(due, last time.Time) bool {
	for _, limit := range []time.Time{time.Now(), last, p.until} {
		if !limit.IsZero() && (limit.Before(due) || limit.Before(p.from)) {
			return false
		}
	}
	return true
}

// lifecycleRule is a rule for all keys of the buckets with a name, at any site. A duration of 0 is no action.
type lifecycleRule struct {
	period
	site       string // at which it was set
	bucket     string
	current    time.Duration // after which a current version expires
	noncurrent time.Duration // after which a noncurrent version is removed
	markers    bool          // a delete marker is removed when it is the last version of its key
}

// dueAsCurrent reports whether a rule may have expired a version while it was current.
func (r *reference) dueAsCurrent(v *version) bool {
	return slices.ContainsFunc(r.rules, func(rule *lifecycleRule) bool {
		return rule.bucket == v.bucket && rule.current > 0 && rule.covers(v.date().Add(rule.current), time.Time{})
	})
}

// expirable reports whether a rule may have removed a version, judged by the history of all sites together.
func (r *reference) expirable(v *version, site string) bool {
	dueAsCurrent := r.dueAsCurrent(v)
	if v.id == nullID && dueAsCurrent && !v.marker {
		return true
	}
	return slices.ContainsFunc(r.rules, func(rule *lifecycleRule) bool {
		if rule.bucket != v.bucket || rule.noncurrent == 0 {
			return false
		}
		return dueAsCurrent && rule.covers(v.date().Add(rule.noncurrent), time.Time{}) ||
			slices.ContainsFunc(r.versionsOf(v.bucket, v.key), func(next *version) bool {
				return next != v && !r.precedes(next, v) && rule.covers(next.date().Add(rule.noncurrent), next.on(site).deleted)
			})
	})
}

// hasRule reports whether a bucket has ever had a rule with some property.
func (r *reference) hasRule(bucket string, property func(*lifecycleRule) bool) bool {
	return slices.ContainsFunc(r.rules, func(rule *lifecycleRule) bool { return rule.bucket == bucket && property(rule) })
}

func anyRule(*lifecycleRule) bool { return true }

// flow is the replication or the import of a bucket from one site to another.
type flow struct {
	period
	from, to   string
	bucket     string // empty: all
	deletes    bool   // of versions
	oldDeletes bool   // an operator has asked for the deletes from before the flow
	held       bool   // its site was restored, so it sends no delete before a confirmation

	// reportsReplicas is the time since which status must say if it leaves out replicas; zero: it need not.
	reportsReplicas time.Time
}

func (f *flow) carries(bucket string) bool { return f.bucket == "" || f.bucket == bucket }

func (r *reference) addFlow(from, to, bucket string, deletes bool) {
	// The scan of an earlier request may still be running.
	old := slices.ContainsFunc(r.flows, func(f *flow) bool { return f.oldDeletes && f.from == from && f.to == to })
	r.flows = append(r.flows, &flow{period{from: time.Now()}, from, to, bucket, deletes, old, false, time.Time{}})
	r.reopenBuckets(to)
	if to == r.secondary && from != r.primary { // the secondary passes on what a third site sends
		r.reopenBuckets(r.primary)
	}
	r.spreadDeletes()
}

// holdDeletes begins or ends the hold of a site. It concerns neither whole stores nor imports.
func (r *reference) holdDeletes(site string, held bool) {
	for _, f := range filter(r.flows, func(f *flow) bool { return f.from == site && f.bucket != "" && f.to != oldStore }) {
		f.held = held
	}
	r.spreadDeletes()
}

// reopenBuckets records that other sites may fill the buckets that were deleted at a site.
func (r *reference) reopenBuckets(site string) {
	for _, v := range r.versions {
		if r.bucketsEnded[[2]string{site, v.bucket}] {
			v.on(site).deleted = time.Time{}
		}
	}
}

// spreadDeletes marks the sites that the delete of each version may reach.
func (r *reference) spreadDeletes() {
	for range len(siteNames()) { // the longest path
		for _, f := range r.flows {
			for _, v := range r.versions {
				from := v.on(f.from)
				withheld := !f.oldDeletes && !r.unanswered[v.bucket] && !from.deleted.IsZero() && from.lastDelete.Before(f.period.from)
				if f.active() && f.deletes && !f.held && f.carries(v.bucket) && (from.deleteSent || !from.mayBeDeleted.IsZero() && !withheld) {
					v.on(f.to).deleteSent = true
				}
			}
		}
	}
}

// quiet reports whether only acknowledged requests to a site can change its bucket.
func (r *reference) quiet(site, bucket string) bool {
	return !r.unanswered[bucket] && !r.hasRule(bucket, anyRule) &&
		!slices.ContainsFunc(r.flows, func(f *flow) bool { return f.to == site && f.carries(bucket) })
}

// mayRejectAllWrites reports whether the history explains an error code for any write to a bucket.
func (r *reference) mayRejectAllWrites(bucket, code string) bool {
	switch code {
	case "InvalidBucketState": // another site is its home
		return len(r.flows) > 0
	case "NoSuchBucket":
		return bucket == importedBucket || slices.ContainsFunc(siteNames(), func(site string) bool { return r.bucketsEnded[[2]string{site, bucket}] })
	}
	return false
}

// upload is a multipart upload that has all of its parts.
type upload struct {
	site, bucket, key, id string
	etags                 []string
	begun                 time.Time
	size                  int
}
