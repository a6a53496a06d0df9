package rangestate

import (
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

func (s *mSite) retainFor(n mName, mode string, ms int64, bypass bool) {
	s.t.Helper()
	s.now += 10
	r := &metapb.Retention{Mode: mode, UntilMs: s.now + ms, BypassGovernance: bypass}
	if res := s.update(s.keyed(n), &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Retention{Retention: r}}); !res.Ok {
		s.t.Fatalf("got %v, want the retention to be set", res)
	}
}

func (s *mSite) hold(n mName, on bool) {
	s.update(s.keyed(n), &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_LegalHold{LegalHold: on}})
}

func TestWeakerLockNeedsItsRight(t *testing.T) {
	retain := func(a *mSite, n mName) { a.retainFor(n, governance, dayMS, false) }
	for name, c := range map[string]struct {
		lock, weaken func(*mSite, mName)
		right        *metapb.ReplicaRights
		names        string
	}{
		"release": {
			func(a *mSite, n mName) { a.hold(n, true) }, func(a *mSite, n mName) { a.hold(n, false) }, &metapb.ReplicaRights{ReleaseHold: true}, "s3:PutObjectLegalHold",
		},
		"shorten": {retain, func(a *mSite, n mName) { a.retainFor(n, governance, 1000, true) }, &metapb.ReplicaRights{ShortenRetention: true}, "s3:PutObjectRetention"},
		"shorten and extend": {retain, func(a *mSite, n mName) {
			a.retainFor(n, governance, 1000, true)
			a.retainFor(n, governance, 2000, false)
		}, &metapb.ReplicaRights{ShortenRetention: true}, "s3:PutObjectRetention"},
		"delete": {retain, func(a *mSite, n mName) { a.erase(n, true) }, &metapb.ReplicaRights{BypassGovernance: true}, "s3:BypassGovernanceRetention"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := twoSites(t)
			n := a.written()
			c.lock(a, n)
			deliver(a, b)
			locked := digestText(nil, b.row(n))
			c.weaken(a, n)
			res := b.receive("k", a.row(n))
			if wantRejected(t, "without the right", res, errs.ObjectLocked); !strings.Contains(res.Detail, c.names) || digestText(nil, b.row(n)) != locked {
				t.Fatalf("got %v and the row %v, want a rejection that names %q and an unchanged lock", res, b.row(n), c.names)
			}
			b.rights = c.right
			if deliver(a, b); digestText(nil, b.row(n)) != digestText(nil, a.row(n)) {
				t.Fatalf("the source has %v and the replica %v, want them equal after the delivery", a.row(n), b.row(n))
			}
		})
	}
}

func TestLaterRetentionWithoutBypassShortensNothing(t *testing.T) {
	a, b := pair(t)
	n := a.written()
	converge(a, b)
	b.retainFor(n, governance, dayMS, false)
	want := b.row(n).Attributes.LockUntilMs
	passTime(1000, a, b)
	a.retainFor(n, governance, 5000, false)
	converge(a, b)
	if mine, theirs := a.row(n), b.row(n); mine.Attributes.LockUntilMs != want || digestText(nil, mine) != digestText(nil, theirs) {
		t.Fatalf("the sites have %v and %v, want equal rows that are locked until %d", mine, theirs, want)
	}
}

// The source knows nothing of the destination's default retention, so only a bypass ends it. That can be added later.
func TestDefaultRetentionYieldsOnlyToABypass(t *testing.T) {
	a, b := pair(t)
	b.configure(func(row *metapb.BucketRow) { row.DefaultLockMode, row.DefaultLockDays = governance, 1 })
	n := a.written()
	deliver(a, b)
	a.retainFor(n, governance, 5000, false)
	deliver(a, b)
	passTime(minuteMS, a, b)
	a.erase(n, false)
	wantRejected(t, "delete", b.receive("k", a.row(n)), errs.ObjectLocked)
	a.erase(n, true)
	deliver(a, b)
	b.wantVersions()
}

func TestBypassEndsNoLaterOrStrongerLock(t *testing.T) {
	for name, lock := range map[string]func(a, b *mSite, n mName){
		"COMPLIANCE": func(a, b *mSite, n mName) {
			b.retainFor(n, compliance, dayMS, false)
			passTime(1000, a, b)
			a.erase(n, true)
		},
		"legal hold": func(a, b *mSite, n mName) {
			b.hold(n, true)
			passTime(1000, a, b)
			a.erase(n, true)
		},
		"later GOVERNANCE": func(a, b *mSite, n mName) {
			a.erase(n, true)
			passTime(1000, a, b)
			b.retainFor(n, governance, dayMS, false)
		},
	} {
		a, b := pair(t)
		n := a.written()
		converge(a, b)
		lock(a, b, n)
		wantRejected(t, name, b.receive("k", a.row(n)), errs.ObjectLocked)
	}
}

func TestTombstoneAbortsTheUploadOfItsReplica(t *testing.T) {
	a, b := twoSites(t)
	n := a.written()
	b.on("k", &metapb.CreateUploadOp{Bucket: 1, Key: []byte("k"), Row: &metapb.UploadRow{WriteId: b.id16(), Nonce: a.row(n).Nonce, Imported: true}})
	a.erase(n, false)
	deliver(a, b)
	if page, err := b.view().ListUploads(1, "", "", "", 0, 10); err != nil || len(page.Uploads) != 0 {
		t.Fatalf("got the uploads %v (%v), want none after the tombstone", page, err)
	}
}

func TestComplianceOutranksALaterGovernance(t *testing.T) {
	a, b := pair(t)
	n := a.written()
	converge(a, b)
	a.retainFor(n, compliance, dayMS, false)
	passTime(1000, a, b)
	b.retainFor(n, governance, minuteMS, true)
	converge(a, b)
	if mine, theirs := a.row(n), b.row(n); mine.Attributes.LockMode != compliance || digestText(nil, mine) != digestText(nil, theirs) {
		t.Fatalf("the sites have %v and %v, want equal rows in COMPLIANCE mode", mine, theirs)
	}
}

func TestChangeFromTheFutureShortensNoCompliance(t *testing.T) {
	a, b := pair(t)
	n := a.written()
	converge(a, b)
	b.retainFor(n, compliance, dayMS, false)
	want := b.row(n).Attributes.LockUntilMs
	a.now += 2 * dayMS
	a.retainFor(n, governance, minuteMS, true)
	res := b.receive(n.key, a.row(n))
	got := b.row(n).Attributes
	if res.Replica != metapb.ReplicaOutcome_REPLICA_AHEAD || got.LockMode != compliance || got.LockUntilMs != want {
		t.Errorf("got %v and %v, want the change to wait, and the retention to stay", res, got)
	}
}
