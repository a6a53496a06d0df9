package rangestate

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// The gateway has admitted a delete of the primary, which reaches the range after the bucket was replaced or released.
func TestRangeChecksTheFenceOfAReplica(t *testing.T) {
	a, b := twoSites(t)
	name := mName{"k", a.write("k").VersionSeq}
	b.receive("k", a.row(name))
	a.on("k", a.deleteVersion(1, "k", idOfRow(a.row(name))))
	deliver := func(admitted uint64) *metapb.RangeResult {
		cmd := b.command(&metapb.PutReplicaOp{Bucket: 1, Key: []byte("k"), Row: proto.CloneOf(replication.Portable(a.row(name)))})
		cmd.Version, cmd.Site, cmd.SureMs, cmd.Mirrored = CommandVersion, b.number, b.now, admitted
		return b.in(testGroup, cmd)
	}
	b.configure(func(row *metapb.BucketRow) { row.Home = &metapb.BucketHome{Number: 1} })
	wantRejected(t, "a delete after the stop", deliver(1), errs.InvalidState)
	b.configure(func(row *metapb.BucketRow) { row.Home = &metapb.BucketHome{Number: 2, Store: "a", Closed: true} })
	wantRejected(t, "a delete for an earlier bucket", deliver(2), errs.InvalidState)
	if len(b.live()) != 1 {
		t.Fatal("a rejected delete has removed the version")
	}
	if res := deliver(1); !res.Ok || len(b.live()) != 0 {
		t.Fatalf("got %v, want the delivery to succeed and leave no version", res)
	}
}
