package rangestate

import (
	"testing"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// pair returns two sites that replicate to each other, and give each other all rights.
func pair(t *testing.T) (a, b *mSite) {
	a, b = newSite(t, 1), newSite(t, 2)
	for _, s := range []*mSite{a, b} {
		s.rights = &metapb.ReplicaRights{ReleaseHold: true, ShortenRetention: true, BypassGovernance: true}
		s.configure(nil, a, b)
		s.skipWalk()
	}
	return a, b
}

func (s *mSite) skipWalk() {
	q := s.queues(testGroup)[0]
	s.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: q.Destination, Running: q.Row.Walk.Running})
}

// deliver sends all entries of a queue, newest first, and returns how many there were.
func deliver(from, to *mSite) int {
	from.t.Helper()
	page := from.entries(testGroup, to.name+"/b", false)
	for i := range page.Entries {
		e := page.Entries[len(page.Entries)-1-i]
		if res := to.receive(string(e.Key), from.rowAt(mName{string(e.Key), e.VersionSeq})); !res.Ok {
			from.t.Fatalf("got %v, want the other site to accept the queued change", res)
		}
	}
	from.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: to.name + "/b", Done: page.Seqs})
	return len(page.Seqs)
}

func converge(a, b *mSite) {
	a.t.Helper()
	for round := 0; deliver(a, b)+deliver(b, a) > 0; round++ {
		if round > 5 {
			a.t.Fatal("the sites keep sending")
		}
	}
}

func passTime(ms int64, sites ...*mSite) {
	for _, s := range sites {
		s.now += ms
	}
}

// written writes the key k, and returns the name of the version.
func (s *mSite) written() mName { return mName{"k", s.write("k").VersionSeq} }

func (s *mSite) keyed(n mName) *metapb.KeyedRow {
	return &metapb.KeyedRow{Key: []byte(n.key), Row: s.row(n)}
}

func (s *mSite) mustExpire(n mName) mName {
	s.t.Helper()
	res := s.expire(s.keyed(n))
	if !res.Ok {
		s.t.Fatalf("got %v, want the expiry to succeed", res)
	}
	return mName{n.key, res.VersionSeq}
}

func (s *mSite) erase(n mName, bypass bool) *metapb.RangeResult {
	op := s.deleteVersion(1, n.key, idOfRow(s.row(n)))
	op.Entries[0].BypassGovernance = bypass
	return s.on(n.key, op).Entries[0]
}

// wantVersions checks the versions of a site, newest first.
func (s *mSite) wantVersions(want ...mName) {
	s.t.Helper()
	live := s.live()
	for i, r := range live {
		if len(live) != len(want) || nameOf(r) != want[i] || (r.Row.NoncurrentMs == 0) != (i == 0) {
			s.t.Fatalf("%s has %v, want %v", s.name, live, want)
		}
	}
	if len(live) != len(want) {
		s.t.Fatalf("%s has no versions, want %v", s.name, want)
	}
}

func TestExpiryMarkerStaysBelowALaterWrite(t *testing.T) {
	a, b := pair(t)
	old := a.written()
	converge(a, b)
	passTime(1000, a, b)
	later := b.written()
	passTime(1000, a, b)
	marker := a.mustExpire(old)
	converge(a, b)
	a.wantVersions(later, marker, old)
	b.wantVersions(later, marker, old)
}

func TestOnlyTheChangesOfLifecycleRulesCountAsExpiries(t *testing.T) {
	a, b := pair(t)
	erased, expired := a.written(), a.written()
	converge(a, b)
	passTime(1000, a, b)
	a.erase(erased, false)
	ruleMarker := a.mustExpire(expired)
	converge(a, b)
	a.mustExpire(expired)
	clientMarker := mName{"k", a.on("k", a.delete(1, "k")).Entries[0].VersionSeq}
	converge(a, b)
	for n, want := range map[mName]bool{erased: false, clientMarker: false, expired: true, ruleMarker: true} {
		for _, s := range []*mSite{a, b} {
			if got := replication.IsExpiry(s.row(n)); got != want {
				t.Errorf("IsExpiry is %t for %v at %s, want %t", got, s.row(n), s.name, want)
			}
		}
	}
}

// The other site gets the delete, so nothing else hides its write.
func TestExpiryMarkerStaysBelowAWriteThatPrecedesAnUndo(t *testing.T) {
	a, b := pair(t)
	old := a.written()
	converge(a, b)
	passTime(1000, a, b)
	later := b.written()
	passTime(1000, a, b)
	a.erase(a.written(), false)
	marker := a.mustExpire(old)
	converge(a, b)
	a.wantVersions(later, marker, old)
	b.wantVersions(later, marker, old)
}

// A client removes the marker, and the rule expires the version again.
func TestExpiryMarkerAvoidsItsTombstone(t *testing.T) {
	a, b := pair(t)
	old := a.written()
	a.erase(a.mustExpire(old), false)
	converge(a, b)
	second := a.mustExpire(old)
	converge(a, b)
	b.wantVersions(second, old)
}

// A restored site expires a version again, and the other site has the first marker.
func TestRepeatedExpiryMarkerIsTheSame(t *testing.T) {
	a, b := pair(t)
	old := a.written()
	converge(a, b)
	restored := newSite(t, 1)
	restored.configure(nil, b)
	restored.receive("k", a.row(old))
	marker := a.mustExpire(old)
	converge(a, b)
	restored.now += 1000
	if restored.mustExpire(old) != marker {
		t.Fatal("another number")
	}
	deliver(restored, b)
	if mine, theirs := digestText(nil, restored.row(marker)), digestText(nil, b.row(marker)); mine != theirs {
		t.Fatalf("%s and %s", mine, theirs)
	}
}

func TestExpiryKeepsItsCondition(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(a, b *mSite, old, next mName)
		kept      bool
	}{
		"nothing changes":                 {func(_, _ *mSite, _, _ mName) {}, false},
		"the same site deletes the next":  {func(a, _ *mSite, _, next mName) { a.erase(next, false) }, false},
		"the other site deletes the next": {func(_, b *mSite, _, next mName) { b.erase(next, false) }, true},
		"it is noncurrent again": {func(_, b *mSite, _, next mName) {
			b.erase(next, false)
			b.written()
		}, true},
		"its tags change": {func(_, b *mSite, old, _ mName) {
			b.update(b.keyed(old), &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{}}})
		}, true},
		"a client deletes it after the expiry": {func(a, b *mSite, old, next mName) {
			b.erase(next, false)
			deliver(a, b)
			a.erase(old, false)
			deliver(b, a)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := pair(t)
			old, next := a.written(), a.written()
			a.update(a.keyed(old), &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{Tags: []*metapb.KV{{Name: "expires", Value: "yes"}}}}})
			converge(a, b)
			a.mustExpire(old)
			passTime(1000, a, b)
			c.meanwhile(a, b, old, next)
			converge(a, b)
			for _, s := range []*mSite{a, b} {
				if kept := s.row(old).RemovedMs == 0; kept != c.kept {
					t.Errorf("%s has the version: %v", s.name, kept)
				}
			}
		})
	}
}

func TestExpiryKeepsTheNewerNoncurrentVersionsOfTheOtherSite(t *testing.T) {
	a, b := pair(t)
	old, next, third, cur := a.written(), a.written(), a.written(), a.written()
	converge(a, b)
	bucket, err := a.view().Bucket(1)
	testkit.Must(t, err)
	row := a.row(old)
	if res := a.on("k", &metapb.ExpireOp{Bucket: 1, ConfigGeneration: bucket.Generation, Entries: []*metapb.ExpireEntry{{
		What: metapb.ExpireEntry_NONCURRENT, Key: []byte("k"), VersionSeq: row.Seq, VersionNonce: row.Nonce,
		Judged: &metapb.Judged{ModifiedMs: row.ModifiedMs, NoncurrentMs: row.NoncurrentMs, Size: row.Size, NewerNoncurrent: 2},
	}}}).Entries[0]; !res.Ok {
		t.Fatalf("got %v, want the noncurrent version to expire", res)
	}
	b.erase(third, false)
	converge(a, b)
	a.wantVersions(cur, next, old)
}

// The destination of a one-way rule cannot ask for the marker again.
func TestExpiredMarkerReturnsForTheVersionThatItHides(t *testing.T) {
	a, b := twoSites(t)
	version := a.written()
	marker := mName{"k", a.on("k", a.delete(1, "k")).Entries[0].VersionSeq}
	b.receive("k", a.row(marker))
	b.mustExpire(marker)
	b.receive("k", a.row(version))
	b.wantVersions(marker, version)
}

// Release 420e29bb replays the same log.
func TestExpiryOfFormat3IsUnchanged(t *testing.T) {
	a, _ := pair(t)
	row := a.row(a.written())
	bucket, err := a.view().Bucket(1)
	testkit.Must(t, err)
	a.now += 1000
	cmd := a.command(&metapb.ExpireOp{Bucket: 1, ConfigGeneration: bucket.Generation, Entries: []*metapb.ExpireEntry{
		{What: metapb.ExpireEntry_CURRENT, Key: []byte("k"), VersionSeq: row.Seq, VersionNonce: row.Nonce},
	}})
	cmd.Version = uint32(topology.Format3)
	if res := a.in(testGroup, cmd).Entries[0]; storage.NumberMS(storage.Seq(res.VersionSeq)) != a.now {
		t.Fatalf("got %v, want a marker whose number is of the current time", res)
	}
}
