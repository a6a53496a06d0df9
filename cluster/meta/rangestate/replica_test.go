package rangestate

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

func twoSites(t *testing.T) (a, b *mSite) {
	a, b = newSite(t, 1), newSite(t, 2)
	a.configure(nil, b)
	b.configure(nil)
	q := a.queues(testGroup)[0]
	a.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: q.Destination, Running: q.Row.Walk.Running}) // no objects exist yet
	return a, b
}

func wantRejected(t *testing.T, what string, res *metapb.RangeResult, kind errs.Kind) {
	t.Helper()
	if res.Ok || errs.Kind(res.Kind) != kind {
		t.Fatalf("%s: %v, want %v", what, res, kind)
	}
}

// Versions of earlier formats keep their IDs, and come before all later ones, also before those of a gateway that does
// not know of the new format yet.
func TestVersionsOfEarlierFormatsKeepTheirIDsAndOrder(t *testing.T) {
	s := newSite(t, 7)
	s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
	old := s.ok(s.put(1, "k"))
	first := s.write("k")
	late := s.ok(s.put(1, "k"))
	if old.VersionSeq > 10 || storage.NumberMS(storage.Seq(first.VersionSeq)) != s.now || late.VersionSeq <= first.VersionSeq {
		t.Fatalf("numbers %d, %d, %d at %d", old.VersionSeq, first.VersionSeq, late.VersionSeq, s.now)
	}
	if _, err := s.view().Object(1, "k", &storage.VersionID{Seq: storage.Seq(old.VersionSeq), Nonce: old.VersionNonce}); err != nil {
		t.Fatal(err)
	}
	s.now = 1 << 50 // a clock that is thousands of years ahead must not wrap the numbers around
	if far := s.write("k"); far.VersionSeq <= late.VersionSeq || s.write("k").VersionSeq <= far.VersionSeq {
		t.Fatalf("got %v, want a number above the previous write's and below the next one's", far)
	}
}

// A restored site issues no number twice, even if its clock is behind the numbers of the lost versions.
func TestRestoredSiteIssuesNoNumberTwice(t *testing.T) {
	s := newSite(t, 1)
	s.configure(nil)
	s.write("k")
	key := appendGroup(nil, testGroup, subClock)
	backup, err := s.m.clock.MarshalVT()
	testkit.Must(t, err)
	lost := s.write("k").VersionSeq
	restored, _, err := Restored(key, backup, 1, func(storage.BucketID) bool { return true })
	testkit.Must(t, err)
	testkit.Must(t, s.db.Set(key, restored, pebble.NoSync))
	s.m.Reset()
	if again := s.write("other").VersionSeq; again <= lost {
		t.Fatalf("%d after %d", again, lost)
	}
}

// The splitter counts a range again when its sequence has advanced. So a range that only receives replicas splits, too.
func TestNewRowsAdvanceTheSequence(t *testing.T) {
	a, b := twoSites(t)
	advances := func(what string, s *mSite, add func()) {
		t.Helper()
		before := s.view().Seq()
		if add(); s.view().Seq() == before {
			t.Errorf("%s does not advance the sequence", what)
		}
	}
	advances("a version", b, func() { b.write("local") })
	a.write("kept")
	res := a.write("deleted")
	a.on("deleted", a.deleteVersion(1, "deleted", storage.VersionID{Seq: storage.Seq(res.VersionSeq), Nonce: res.VersionNonce}))
	rows := a.rows()
	for _, r := range rows {
		advances("the replica of "+string(r.Key), b, func() { b.receive(string(r.Key), r.Row) })
	}
	if len(rows) != 2 {
		t.Errorf("%d rows", len(rows))
	}
}

func TestLifecycleWaitsForReplication(t *testing.T) {
	a, b := twoSites(t)
	old := a.write("k")
	a.write("k")
	row, err := a.view().Bucket(1)
	testkit.Must(t, err)
	expire := func() *metapb.RangeResult {
		return a.on("k", &metapb.ExpireOp{Bucket: 1, ConfigGeneration: row.Generation, Entries: []*metapb.ExpireEntry{
			{What: metapb.ExpireEntry_NONCURRENT, Key: []byte("k"), VersionSeq: old.VersionSeq, VersionNonce: old.VersionNonce},
		}}).Entries[0]
	}
	wantRejected(t, "pending", expire(), errs.ObjectLocked)
	to, seq := b.name+"/b", a.entries(testGroup, b.name+"/b", false).Seqs[0]
	a.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Failed: []*metapb.FailedEntry{{Seq: seq, Error: "no"}}})
	wantRejected(t, "failed", expire(), errs.ObjectLocked)
	a.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Done: []uint64{seq}})
	wantRejected(t, "still current at the destination", expire(), errs.Busy)
	a.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Done: a.entries(testGroup, to, false).Seqs})
	if res := expire(); !res.Ok {
		t.Fatalf("got %v, want the version to expire once the queue is settled", res)
	}
}

// The last deletes of a bucket reach the other site before the bucket can be deleted. Nothing of it remains then.
func TestBucketWaitsForReplication(t *testing.T) {
	a, b := twoSites(t)
	res := a.write("k")
	a.on("k", a.deleteVersion(1, "k", storage.VersionID{Seq: storage.Seq(res.VersionSeq), Nonce: res.VersionNonce}))
	generation := a.id()
	if a.at(testGroup, &metapb.FenceBucketOp{Bucket: 1, Generation: generation}).Empty {
		t.Fatal("fenced with changes in its queue")
	}
	a.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: b.name + "/b", Done: a.entries(testGroup, b.name+"/b", false).Seqs})
	if !a.at(testGroup, &metapb.FenceBucketOp{Bucket: 1, Generation: generation}).Empty || !a.at(testGroup, &metapb.DropBucketOp{Bucket: 1, Generation: generation}).Ok {
		t.Fatal("not dropped")
	}
	for _, row := range dump(t, a.db) {
		if key := row[0]; key[0] == kindRemoved || key[0] == kindGroup && key[groupHeadLen-1] == subQueue {
			t.Errorf("row %q is left", key)
		}
	}
}

func TestRemovedRuleDropsItsQueue(t *testing.T) {
	a, b := twoSites(t)
	a.write("k")
	a.configure(nil)
	a.configure(func(row *metapb.BucketRow) { row.Replication.Rules[0].Existing = new(false) }, b)
	row, err := a.view().Object(1, "k", nil)
	testkit.Must(t, err)
	if q := a.queues(testGroup); len(q) != 1 || q[0].OldestMs != 0 || row.Sync.Status != metapb.ReplicationStatus_NOT_REPLICATED {
		t.Fatalf("got the queues %v and the row %v, want one empty queue and NOT_REPLICATED", q, row)
	}
	if found, _ := examined(t, a.db, map[CounterOf]*metapb.CounterRow{}, testGroup); len(found) > 0 {
		t.Fatalf("got the problems %v, want consistent rows", found)
	}
}

// A queue whose bucket leaves a range altogether goes with it: no change of the rules would ever reach it again.
func TestQueueFollowsItsBucket(t *testing.T) {
	a, _ := twoSites(t)
	a.write("k")
	child := a.split(testGroup, 1, "")
	if left, its := a.queues(testGroup), a.queues(child); len(left) != 0 || len(its) != 1 || its[0].Row.Walk.GetFrom() == 0 || its[0].OldestMs != a.now {
		t.Fatalf("the parent has the queues %v and the child %v, want only the child's, with its walk and age", left, its)
	}
}

func TestClosedHomeAcceptsReplicasButNoClientWrites(t *testing.T) {
	a, b := twoSites(t)
	version := a.row(mName{"k", a.write("k").VersionSeq})
	up := b.on("k", &metapb.CreateUploadOp{Bucket: 1, Key: []byte("k"), Row: &metapb.UploadRow{WriteId: b.id16(), Nonce: 1}})
	b.configure(func(row *metapb.BucketRow) { row.Home = &metapb.BucketHome{Number: 1, Store: "a", Closed: true} })
	if res := b.receive("k", version); !res.Ok {
		t.Fatalf("got %v, want a closed home to accept a replica", res)
	}
	wantRejected(t, "put", b.write("k"), errs.InvalidState)
	wantRejected(t, "delete", b.on("k", b.delete(1, "k")).Entries[0], errs.InvalidState)
	wantRejected(t, "tags", b.on("k", &metapb.UpdateVersionOp{Bucket: 1, Key: []byte("k"), Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{}}}), errs.InvalidState)
	wantRejected(t, "complete", b.on("k", &metapb.CompleteUploadOp{Bucket: 1, Key: []byte("k"), UploadSeq: up.VersionSeq, UploadNonce: 1, UploadGeneration: 1}), errs.InvalidState)
}

// A site that is behind must not expire a version at the home, where a client may have restored it.
func TestOnlyTheHomeExpires(t *testing.T) {
	a, b := twoSites(t)
	old := a.row(mName{"k", a.write("k").VersionSeq})
	b.receive("k", old)
	b.receive("k", a.row(mName{"k", a.write("k").VersionSeq}))
	expire := func(deletes bool) *metapb.RangeResult {
		b.configure(func(row *metapb.BucketRow) {
			row.Home = &metapb.BucketHome{Number: 1, Store: "a", Closed: true}
			rule := &metapb.ReplicationRule{Site: a.name, Bucket: "b", VersionDeletes: &deletes}
			row.Replication = &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{rule}}
		})
		row, err := b.view().Bucket(1)
		testkit.Must(t, err)
		return b.on("k", &metapb.ExpireOp{Bucket: 1, ConfigGeneration: row.Generation, Entries: []*metapb.ExpireEntry{
			{What: metapb.ExpireEntry_NONCURRENT, Key: []byte("k"), VersionSeq: old.Seq, VersionNonce: old.Nonce},
		}}).Entries[0]
	}
	wantRejected(t, "the delete would replicate", expire(true), errs.ObjectLocked)
	if res := expire(false); !res.Ok {
		t.Fatalf("got %v, want success for an expiry that does not replicate", res)
	}
}

func TestRejectedReplicaFreesItsChunksAndRemovesNothing(t *testing.T) {
	a, b := twoSites(t)
	version := a.row(mName{"k", a.write("k").VersionSeq})
	b.receive("k", version)
	twin := proto.CloneOf(version)
	twin.Nonce++
	wantRejected(t, "another version with the same number", b.receive("k", twin), errs.Conflict)
	if twin.RemovedMs, twin.Size = 1, 0; !b.receive("k", twin).Ok || b.row(mName{"k", version.Seq}).RemovedMs != 0 {
		t.Fatal("the tombstone of another version has removed this one")
	}

	b.configure(func(row *metapb.BucketRow) { row.ObjectLock = false })
	held := proto.CloneOf(version)
	held.Attributes = &metapb.Attributes{LegalHold: true}
	wantRejected(t, "a lock without object lock", b.receive("l", held), errs.InvalidRequest)
	b.configure(func(row *metapb.BucketRow) {
		row.ObjectLock, row.Versioning = false, metapb.Versioning_VERSIONING_SUSPENDED
	})
	res := b.receive("l", version)
	if wantRejected(t, "no versioning", res, errs.InvalidState); !res.Freed {
		t.Fatal("the chunks of a rejected replica are not freed")
	}
	if _, err := b.viewOf(b.route(topology.Pos{Bucket: 1, Key: "l"})).Object(1, "l", nil); !errs.Is(err, errs.NoSuchKey) {
		t.Fatal(err)
	}
}

// A destination's default retention protects replicas, and does not count as a difference.
func TestDefaultRetentionProtectsReplicas(t *testing.T) {
	a, b := twoSites(t)
	b.configure(func(row *metapb.BucketRow) { row.DefaultLockMode, row.DefaultLockDays = compliance, 1 })
	res := a.write("k")
	name := mName{"k", res.VersionSeq}
	b.receive("k", a.row(name))
	if digestText(nil, a.row(name)) != digestText(nil, b.row(name)) {
		t.Fatalf("the source has %v and the replica %v, want equal digests", a.row(name), b.row(name))
	}
	a.on("k", a.deleteVersion(1, "k", storage.VersionID{Seq: storage.Seq(res.VersionSeq), Nonce: res.VersionNonce}))
	wantRejected(t, "delete", b.receive("k", a.row(name)), errs.ObjectLocked)
	b.now += dayMS + 1
	if res := b.receive("k", a.row(name)); !res.Ok || len(b.live()) != 0 {
		t.Fatalf("got %v, want the delete to remove the version after its retention", res)
	}
}
