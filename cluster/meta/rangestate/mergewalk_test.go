package rangestate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Two ranges count their changes independently. After their merge, a walk must still queue every version that it finds.
func TestWalkAfterAMergeQueuesEveryVersion(t *testing.T) {
	a, b := twoSites(t)
	to := b.name + "/b"
	right := a.split(testGroup, 1, "m")
	var all []*metapb.VersionPos
	for _, key := range []string{"a", "z"} {
		all = append(all, &metapb.VersionPos{Key: []byte(key), Seq: a.write(key).VersionSeq})
	}
	for _, g := range []topology.GroupID{testGroup, right} {
		a.at(g, &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Done: a.entries(g, to, false).Seqs})
	}
	a.merge(testGroup, right)

	// A second destination is added, with a rule for existing objects.
	c := newSite(t, 3)
	a.configure(nil, b, c)
	to = c.name + "/b"
	walk := a.entries(testGroup, to, false).Queue.Walk
	if res := a.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: to, Running: walk.Running, Versions: all}); !res.Ok {
		t.Fatalf("got %v, want the walk's progress to be accepted", res)
	}
	page, sent := a.entries(testGroup, to, false), map[string]bool{}
	for _, e := range page.Entries {
		sent[string(e.Key)] = true
	}
	a.at(testGroup, &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Done: page.Seqs})
	for _, at := range all {
		row := got(a.view().Object(1, storage.Key(at.Key), nil))
		if !sent[string(at.Key)] {
			t.Errorf("%s (change %d) was never queued, and its status is %v", at.Key, row.Sync.Change, row.Sync.Status)
		}
	}
}

// A sender repeats a command whose response was lost. It must not remove the entry that a walk has added meanwhile, and
// the walk must not change what other destinations wait for.
func TestWalkKeepsTheStatusForOtherDestinations(t *testing.T) {
	a, b := twoSites(t)
	c := newSite(t, 3)
	a.configure(nil, b, c)
	toB, toC := b.name+"/b", c.name+"/b"
	all := []*metapb.VersionPos{{Key: []byte("a"), Seq: a.write("a").VersionSeq}}
	walk := func(to string) {
		t.Helper()
		for w := a.entries(testGroup, to, false).Queue.Walk; w != nil; w = a.entries(testGroup, to, false).Queue.Walk {
			if res := a.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: to, Running: w.Running, Versions: all}); !res.Ok {
				t.Fatalf("got %v, want the walk's progress to be accepted", res)
			}
		}
	}
	settle := func(to, mark string) *metapb.SettleEntriesOp {
		op := &metapb.SettleEntriesOp{Bucket: 1, Destination: to, Done: a.entries(testGroup, to, false).Seqs, Mark: mark}
		a.at(testGroup, op)
		return op
	}
	want := func(status metapb.ReplicationStatus) {
		t.Helper()
		if row := got(a.view().Object(1, "a", nil)); row.Sync.Status != status {
			t.Fatalf("the status is %v, not %v", row.Sync.Status, status)
		}
	}
	settle(toB, "first")
	repeated := settle(toB, "recreated")
	repeated.Done = []uint64{got(a.view().Object(1, "a", nil)).Sync.Change}
	walk(toB)
	a.at(testGroup, repeated)
	if n := len(a.entries(testGroup, toB, false).Seqs); n != 1 {
		t.Fatalf("%d entries wait after the repeated command", n)
	}
	settle(toB, "")
	want(metapb.ReplicationStatus_PENDING)
	settle(toC, "first")
	settle(toC, "recreated")
	walk(toC)
	want(metapb.ReplicationStatus_PENDING)
	settle(toC, "")
	want(metapb.ReplicationStatus_COMPLETED)
}
