package model

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/cmd/cairn/cli"
	"cairn/server/status"
)

// bucketRestore is one restore of a bucket or a prefix to a remembered moment.
type bucketRestore struct {
	*call
	target, before *moment
	at             time.Time // within target
	prefix         string
	disturbance    string // duringPowerCut, duringWrite, duringCancel or ""
	plan           status.RestorePlan
	job            status.RestoreJob
	written        *version // by a client while it ran
	after          bucketState
}

// restoreBucket returns a bucket or a prefix to a remembered moment, unless the plan says that this is not possible.
func restoreBucket(c *call) error {
	s, r := c.site, c.ref
	m, ok := pick(c, c.moments())
	if !ok || r.clocksWrong || r.unanswered[c.Bucket] || slices.ContainsFunc(m.versions.sorted(r), func(v *version) bool { return v.on(s.name).damaged }) {
		return errSkip
	}
	b := &bucketRestore{call: c, target: m, prefix: oneOf(c, "", "", c.Key)}
	if c.choose(3) == 2 {
		b.disturbance = oneOf(c, duringPowerCut, duringWrite, duringCancel)
	}
	if b.disturbance == duringPowerCut && s.damage.permanent {
		b.disturbance = "" // the faults would exceed the promise, which leaves nothing to check
	}
	within := time.Duration(c.Variant) * time.Millisecond % m.until.Sub(m.from)
	b.at = oneOf(c, m.from.Add(within), m.from.Add(within), m.from, m.until)
	if err := b.prepare(); err != nil {
		return err
	}
	err := b.run()
	if s.observeDamage(); err != nil || !slices.Contains(r.moments, m) {
		for _, store := range c.stores() {
			r.abandoned[[2]string{store.name, c.Bucket}] = true // any of its versions may still come or go
		}
		return errors.Join(err, errAbandoned)
	}
	return b.check()
}

func (b *bucketRestore) args(more ...string) []string {
	if b.prefix != "" {
		more = append(more, "--prefix", b.prefix)
	}
	if b.target.secondary { // the moment is what this site showed
		more = append(more, "--local-view")
	}
	return append([]string{b.Bucket, "--at", status.ExactTime(b.at)}, more...)
}

// complete reports whether the plan claims that the history has every version of the selected time.
func (b *bucketRestore) complete() bool { return len(b.plan.Warnings) == 0 }

func (b *bucketRestore) replicated() bool {
	return slices.ContainsFunc(b.ref.flows, func(f *flow) bool { return f.carries(b.Bucket) })
}

// prepare does what the manual asks of an operator before a restore, and checks the plan.
func (b *bucketRestore) prepare() (err error) {
	s := b.site
	if b.ref.hasRule(b.Bucket, func(r *lifecycleRule) bool { return r.current > 0 || r.noncurrent > 0 || r.markers }) {
		if err := s.removeLifecycleRule(b.Bucket); err != nil { // it would remove the restored versions again
			return err
		}
	}
	if b.before, err = s.recordMoment(b.Bucket, shortMoment); err != nil { // a later step can undo this one
		return err
	}
	err = s.runJSON(&b.plan, "bucket restore", b.args("--plan")...)
	failed, ok := errors.AsType[*commandError](err)
	if (ok && failed.code == cli.ExitUsage || !b.complete()) && time.Now().Before(b.target.keptUntil) {
		b.refute(HistoryLost, "the history of %s must cover %v, but the plan has the warnings %q and the error %v", b.Bucket, b.at, b.plan.Warnings, err)
	}
	switch {
	case err != nil:
		return err
	case b.plan.Refusal != "":
		return errors.New(b.plan.Refusal)
	case b.plan.Failed > 0:
		return fmt.Errorf("the plan is not exact: %v", b.plan.Notes)
	case b.complete():
		return nil
	}
	var versioning struct{ Status string }
	if err := s.sendXML(request{method: http.MethodGet, bucket: b.Bucket, query: query("versioning", "")}, &versioning); err != nil {
		return err
	}
	// Without history, a site does not know when a replica has arrived.
	if versioning.Status != "Enabled" || slices.ContainsFunc(b.ref.versions, func(v *version) bool { return v.bucket == b.Bucket && v.origin != s.name }) {
		return fmt.Errorf("the plan is not exact: %q", b.plan.Warnings)
	}
	return nil
}

// run runs the restore. It returns an error unless that claims to have done what its plan has said.
func (b *bucketRestore) run() (err error) {
	s, job, args := b.site, &b.job, b.args()
	if b.disturbance == "" || b.do("bucket restore", b.args("--no-wait")...) != nil {
		b.disturbance = ""
	} else if args = []string{b.Bucket, "--status"}; b.disturb() != nil {
		return fmt.Errorf("the restore has no clear result after %s", b.disturbance)
	}
	eventually(commandTimeout, func() bool {
		if err = s.runJSON(job, "bucket restore", args...); err == nil {
			b.after, err = s.listVersions(b.Bucket)
		}
		if err != nil {
			s.startAll()
		}
		return err == nil && job.State != status.RestoreRunning
	})
	ended := job.State == status.RestoreDone || job.State == status.RestoreCanceled && b.disturbance == duringCancel
	asPlanned := b.complete() == (len(job.Warnings) == 0)
	if err != nil || ended && asPlanned && job.Failed == 0 && (job.Skipped == 0 || job.Skipped == 1 && b.written != nil) {
		return err
	}
	if len(job.Warnings)+len(b.plan.Gaps) == 0 && s.faultless() && !s.mayStayDegraded() {
		b.refute(FalseRestore, "the plan was exact, but the restore is %+v", job)
	}
	return fmt.Errorf("the restore is not exact: %+v", job)
}

// disturb interferes with a restore that has started.
func (b *bucketRestore) disturb() error {
	switch b.disturbance {
	case duringWrite:
		b.written = &version{size: b.ref.uniqueSize(100)}
		return b.putObject(b.written, nil)
	case duringCancel:
		b.site.disturb() // it interrupts the copies
		return b.do("bucket restore", b.Bucket, "--cancel")
	}
	defer b.site.startAndWait()
	return cutPower(b.call)
}

// check compares the result with the target, adds it to the reference, and reports the restore if all bytes were read.
func (b *bucketRestore) check() error {
	keys := map[string]bool{}
	for _, state := range []bucketState{b.target.state, b.before.state, b.after} {
		for key := range state {
			keys[key] = true
		}
	}
	circumstances := b.circumstances()
	for _, key := range sortedKeys(keys) {
		if want := b.unmetExpectation(key); want != "" {
			b.violate(FalseRestore, "after a restore to %v, want %s/%s to have %s\nthen:   %v\nbefore: %v\nafter:  %v",
				b.at, b.Bucket, key, want, b.target.state[key], b.before.state[key], b.after[key])
		}
		b.recordKey(key)
	}
	if err := errors.Join(b.compareBytes(), b.checkDestinations()); err != nil {
		return err
	}
	b.report(Event{Checked: circumstances})
	return nil
}

// unmetExpectation returns what the entries of a key should be, or "" if they are right.
func (b *bucketRestore) unmetExpectation(key string) string {
	then, before, got := b.target.state[key], b.before.state[key], b.after[key]
	unless := func(met bool, want string) string {
		if met {
			return ""
		}
		return want
	}
	missing := func(e entry) bool { return !e.in(got) && e.VersionID != nullID } // a key has room for one null version
	deleted := filter(then, func(e entry) bool { return !e.in(before) && !e.in(got) })
	notReissued := func(e entry) bool { return missing(e) && !slices.ContainsFunc(got, e.sameWrite) }
	invented := func(e entry) bool {
		return !e.IsLatest && !e.in(then) && !e.in(before) && !slices.ContainsFunc(deleted, e.sameWrite) && !b.isReturnedMarker(e)
	}
	mayMove := b.complete() || strings.Contains(b.plan.Warnings[0], "Other keys are not affected") || !b.ref.rolledBackAt[b.site.name].IsZero()
	canceled := b.job.State == status.RestoreCanceled
	switch {
	case b.written != nil && key == b.Key:
		return unless(len(got) > 0 && got[0].Size == b.written.size, "the client's write on top")
	case !strings.HasPrefix(key, b.prefix):
		return unless(sameEntries(got, before), "no change")
	case mayMove && sameEntries(got, then), canceled && sameEntries(got, before):
		return ""
	case b.complete() && !b.replicated() && b.Bucket != lockedBucket:
		return "exactly the versions of that time"
	case slices.ContainsFunc(before, missing):
		return "all later versions"
	case b.complete() && !b.replicated() && slices.ContainsFunc(then, missing):
		return "all versions of that time"
	case b.complete() && slices.ContainsFunc(then, notReissued):
		return "all versions of that time, with their own or new IDs"
	case slices.ContainsFunc(got, invented):
		return "no new version except the current one"
	}
	// Without history, the next older version takes the place of one that is gone.
	for !b.complete() && !sameContent(got, then) && len(then) > 0 && !then[0].in(before) {
		then = then[1:]
	}
	return unless(canceled || sameContent(got, then), "the content of that time")
}

// isReturnedMarker reports whether a new entry is a noncurrent delete marker from before the restore, which a rule may
// have removed. The other site sends that back when it gets the restored versions below it.
func (b *bucketRestore) isReturnedMarker(e entry) bool {
	return e.marker() && !e.IsLatest && e.LastModified.After(b.at) && e.LastModified.Before(b.before.from.Add(-time.Second)) &&
		b.replicated() && b.ref.hasRule(b.Bucket, func(r *lifecycleRule) bool { return r.current > 0 || r.markers })
}

// recordKey records the versions of a key that the restore has shown, hidden and written.
func (b *bucketRestore) recordKey(key string) {
	r, here, got := b.ref, b.site.name, b.after[key]
	for _, v := range r.versionsOf(b.Bucket, key) {
		switch p := v.on(here); {
		case v == b.written || b.before.versions[v].in(got):
		case b.target.versions[v].in(got):
			r.recordReturn(v, here)
		case b.before.versions.has(v):
			if r.required(v, here) && v.locked(here, false) {
				b.violate(LockBroken, "a restore has removed %v, which is locked", v)
			}
			r.recordDelete(v, here, true)
		case v.marker && !p.seen.IsZero() && p.deleted.IsZero():
			r.recordExpiredMarker(v, here) // older versions may be back now
		}
	}
	known := slices.Collect(maps.Values(b.target.versions))
	for _, e := range b.newEntries(key) {
		if e.marker() && slices.ContainsFunc(b.target.state[key], e.reissues) && !slices.ContainsFunc(known, e.reissues) {
			continue // the reference does not have the markers of lifecycle rules
		}
		if b.isReturnedMarker(e) {
			continue
		}
		copied := &version{bucket: b.Bucket, key: key, origin: here, at: b.before.until, marker: e.marker(), size: e.Size}
		r.recordWrite(copied, e.VersionID)
		for _, v := range b.target.versions.sorted(r) {
			if e.reissues(b.target.versions[v]) { // it keeps its place among the versions
				copied.at, copied.begun = v.at, v.begun
			}
			if v.key == key && !v.marker && v.size == e.Size {
				copied.fewerCopies, copied.kms, copied.tags = v.fewerCopies, v.kms, append(copied.tags, v.tags[1:]...)
			}
		}
	}
}

// newEntries returns the copies, delete markers and versions with new IDs that the restore has added.
func (b *bucketRestore) newEntries(key string) []entry {
	return filter(b.after[key], func(e entry) bool {
		return !e.in(b.target.state[key]) && !e.in(b.before.state[key]) && (b.written == nil || e.Size != b.written.size)
	})
}

// compareBytes reads the current versions and those that have returned. An audit would excuse those that a rule has
// once expired.
func (b *bucketRestore) compareBytes() error {
	s := b.site
	found, err := s.auditBucket(b.Bucket)
	for _, v := range found.sorted(b.ref) {
		if v.marker || v.on(s.name).damaged || !found[v].IsLatest && b.before.versions.has(v) {
			continue
		}
		var failed error
		if eventually(startTimeout, func() bool {
			_, failed = s.auditVersion(v)
			return failed == nil || errors.Is(failed, errArchived)
		}) {
			continue
		}
		if s.faultless() && !s.mayStayDegraded() && !s.damage.reshaped {
			b.violate(Unreadable, "after a restore, %v", &readError{v, failed})
		}
		return failed
	}
	return err
}

// checkDestinations checks that replication carries the result to the other sites.
func (b *bucketRestore) checkDestinations() error {
	if !b.replicated() {
		return nil
	}
	var claims []status.Replication
	if !eventually(catchUpTime, func() bool {
		claims = nil
		return b.site.runJSON(&claims, "replication status", b.Bucket) == nil && len(filter(claims, upToDate)) == len(claims)
	}) {
		return errors.New("the replication does not catch up")
	}
	for _, claim := range claims {
		to := b.world.site(claim.Site)
		there, err := to.listVersions(b.Bucket)
		if err != nil {
			return err
		}
		for key, got := range b.after {
			if !sameContent(got, b.before.state[key]) && !sameContent(got, there[key]) && !b.remains(key) {
				b.refute(FalseRestore, "%s has restored %s/%s to %v, but %s has %v", b.site.name, b.Bucket, key, got, to.name, there[key])
			}
		}
		if _, err := to.auditBucket(b.Bucket); err != nil {
			return err
		}
	}
	return nil
}

// remains reports whether the restore was canceled before it had copied a key, and a new plan says so.
func (b *bucketRestore) remains(key string) bool {
	var plan status.RestorePlan
	return b.job.State == status.RestoreCanceled &&
		b.site.runJSON(&plan, "bucket restore", b.Bucket, "--at", status.ExactTime(b.at), "--key", key, "--plan") == nil && plan.Copied == 1
}
