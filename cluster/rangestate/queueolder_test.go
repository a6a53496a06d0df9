package rangestate

import (
	"testing"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage/errs"
)

func TestRuleOfAnEarlierFormatIsCheckedBeforeAnOlderVersionExpires(t *testing.T) {
	for _, lacksOlder := range []bool{false, true} {
		a := newSite(t, 1)
		a.configure(nil)
		old := a.written()
		a.written()
		rules := &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{{Site: "s2", Bucket: "b"}}}
		cmd := a.command(&metapb.PutBucketOp{Row: &metapb.BucketRow{
			Id: 1, Generation: a.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true, Replication: rules,
		}})
		cmd.Version = uint32(cluster.Format6)
		a.in(testGroup, cmd)
		if q := a.queues(testGroup)[0].Row; q.Walk != nil || q.Older != metapb.QueueRow_OLDER_UNKNOWN {
			t.Fatalf("got the queue %v, want no check before format 7", q)
		}

		wantRejected(t, "before the check", a.expire(a.keyed(old)), errs.ObjectLocked)
		q := a.queues(testGroup)[0]
		a.at(testGroup, &metapb.WalkedOp{Bucket: 1, Destination: q.Destination, Running: q.Row.Walk.Running, LacksOlder: lacksOlder})
		if res := a.expire(a.keyed(old)); res.Ok == lacksOlder {
			t.Errorf("got %v with lacksOlder %t, want an expiry only if the destination lacks nothing", res, lacksOlder)
		}
	}
}
