package rangestate

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

// oldSites returns two sites whose commands of format 1 write to a versioned bucket.
func oldSites(t *testing.T) (a, b *mSite) {
	a, b = newSite(t, 1), newSite(t, 2)
	a.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
	b.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
	return a, b
}

func (s *mSite) writtenBefore() mName { return mName{"k", s.ok(s.put(1, "k", 10)).VersionSeq} }

// offer sends rows as a sender does, which orders its key by date if the destination says so.
func offer(from, to *mSite, rows []*metapb.KeyedRow) {
	from.t.Helper()
	for _, r := range rows {
		res := to.receive(string(r.Key), r.Row)
		for errs.Kind(res.Kind) == errs.Busy {
			res = to.receive(string(r.Key), r.Row)
		}
		if !res.Ok {
			from.t.Fatalf("got %v, want the other site to accept the version", res)
		}
		for more := res.ByDate; more; {
			more = from.on(string(r.Key), &metapb.OrderByDateOp{Bucket: 1, Key: r.Key}).More
		}
	}
}

func wantSound(t *testing.T, s *mSite) {
	t.Helper()
	over := map[CounterOf]*metapb.CounterRow{}
	if found, _ := examined(t, s.db, over, testGroup); len(found)+len(off(over)) > 0 {
		t.Fatalf("%s: got the problems %v and the wrong counters %v, want none", s.name, found, off(over))
	}
}

// Both sites have the same counters, and the dates alternate.
func TestOldVersionsAreOrderedByDate(t *testing.T) {
	a, b := oldSites(t)
	var want []storage.VersionID // oldest first
	for _, s := range []*mSite{b, b, a, b, a} {
		passTime(1000, a, b)
		res := s.ok(s.put(1, "k", 10))
		want = append(want, storage.VersionID{Seq: storage.Seq(res.VersionSeq), Nonce: res.VersionNonce})
	}
	fromA, fromB := a.rows(), b.rows()
	offer(a, b, fromA)
	offer(b, a, fromB)
	for _, s := range []*mSite{a, b} {
		live := s.live()
		for i, id := range want {
			r := live[len(want)-1-i]
			if _, err := s.viewOf(testGroup).Object(1, "k", &id); err != nil || IDOf(r.Row).String() != id.String() {
				t.Fatalf("%s: version %d is %v, want %v: %v", s.name, i, IDOf(r.Row), id, err)
			}
			if wire := replication.Portable(r.Row); wire.Seq != uint64(id.Seq) || wire.Origin != nil {
				t.Fatalf("an earlier release would take %v for another version", wire)
			}
		}
		wantSound(t, s)
	}
	a.configure(nil, b)
	a.on("k", a.deleteVersion(1, "k", want[4]))
	offer(a, b, a.rows())
	if cur, err := b.viewOf(testGroup).Object(1, "k", nil); err != nil || IDOf(cur).String() != want[3].String() {
		t.Fatalf("the current version is %v (%v), want %v", cur, err, want[3])
	}
}

// One site was upgraded first. The other one has written later, but still with a counter.
func TestOldVersionCanBeLaterThanANumberedOne(t *testing.T) {
	a, b := oldSites(t)
	numbered := a.written()
	passTime(1000, a, b)
	old := b.writtenBefore()
	fromA, fromB := a.rows(), b.rows()
	offer(a, b, fromA)
	b.wantVersions(old, numbered)
	offer(b, a, fromB)
	a.wantVersions(old, numbered)
}

// A site of an earlier release compares these numbers.
func TestOldVersionsWithoutConflictKeepTheirNumbers(t *testing.T) {
	a, b := oldSites(t)
	first, second := a.writtenBefore(), a.writtenBefore()
	third := a.written()
	offer(a, b, a.rows())
	if b.wantVersions(third, second, first); b.rowAt(first) == nil || b.rowAt(second) == nil {
		t.Fatalf("got the rows %v, want the first two versions under their own numbers", b.rows())
	}
}

func TestManyOldVersionsAreOrderedInSteps(t *testing.T) {
	a, b := oldSites(t)
	var want []mName
	for range renumberMax + 5 {
		want = append([]mName{b.writtenBefore()}, want...)
	}
	passTime(1000, a, b)
	latest := a.writtenBefore()
	wantRejected(t, "the first step", b.receive("k", a.row(latest)), errs.Busy)
	b.wantVersions(want...)
	offer(a, b, a.rows())
	b.wantVersions(append([]mName{latest}, want...)...)
	wantSound(t, b)

	cmd := b.command(&metapb.OrderByDateOp{Bucket: 1, Key: []byte("k")})
	cmd.Version = uint32(topology.Format3)
	wantRejected(t, "format 3", b.in(testGroup, cmd), errs.InvalidArgument)
}

func TestTimerFollowsItsVersionToItsDate(t *testing.T) {
	s, _ := oldSites(t)
	n := s.writtenBefore()
	timerAt := func(seq uint64) []byte { return appendSeqRow(nil, kindTimer, 1, "k", seq) }
	value, err := (&metapb.EventTimerRow{Format: 1, VersionSeq: n.seq, ReadyMs: s.now + dayMS}).MarshalVT()
	testkit.Must(t, err)
	testkit.Must(t, s.db.Set(timerAt(n.seq), value, pebble.NoSync))
	s.on("k", &metapb.OrderByDateOp{Bucket: 1, Key: []byte("k")})
	for seq, want := range map[uint64]bool{n.seq: false, s.row(n).Seq: true} {
		var timer metapb.EventTimerRow
		if found, err := getRow(s.db, timerAt(seq), &timer); err != nil || found != want || found && timer.VersionSeq != seq {
			t.Errorf("the timer at %d is %v: %v", seq, &timer, err)
		}
	}
}
