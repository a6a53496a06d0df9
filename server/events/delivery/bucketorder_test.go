package delivery

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// TestBucketIsCreatedAgain deletes a bucket and creates it again under the same name. The old bucket is in a range with
// a backlog of events, and the new one is in a range that was split off earlier. The events of a key must arrive in
// order, and their sequencers must rise.
func TestBucketIsCreatedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, to := newPlane(t, &metapb.SysTarget{Name: "a", Kind: "webhook"}), &place{each: time.Millisecond} // it accepts 1,000 events per second
		cfg := &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{
			Id: "r", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:eu:1:a", Events: []string{"s3:ObjectCreated:*", "s3:ObjectRemoved:*"},
		}}}
		bucket := func(g topology.GroupID, id, generation uint64, after ...*metapb.EventsWait) {
			row := &metapb.BucketRow{Id: id, Generation: generation, Events: &metapb.BucketEvents{Name: "b", Owner: "o", Region: "eu", Config: cfg, After: after}}
			p.must(g, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutBucket{PutBucket: &metapb.PutBucketOp{Row: row}}})
		}
		put := func(g topology.GroupID, id uint64, key string) {
			p.must(g, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{
				Bucket: id, Key: []byte(key), Row: &metapb.ObjectRow{WriteId: fmt.Appendf(nil, "%016d", p.index), Data: &metapb.Data{}},
			}}})
		}
		del := func(g topology.GroupID, id uint64, key string) {
			p.must(g, &metapb.RangeCommand{Op: &metapb.RangeCommand_DeleteObjects{DeleteObjects: &metapb.DeleteObjectsOp{
				Bucket: id, Entries: []*metapb.DeleteEntry{{Key: []byte(key)}},
			}}})
		}
		bucket(10, 1, 2)
		p.must(10, &metapb.RangeCommand{Op: &metapb.RangeCommand_Split{Split: &metapb.SplitOp{
			Child: 11, At: &metapb.PosPB{Bucket: 2}, Generation: p.generation(10), ConfigIndex: 1,
			Replicas: []*metapb.ChildReplica{{Parent: "r10", Child: "r11", Drive: make([]byte, 16), Voter: true}},
		}}})
		p.worker(to)
		time.Sleep(10 * time.Second)

		for i := range 3000 {
			put(10, 1, fmt.Sprint("other", i))
		}
		put(10, 1, "k")
		for i := range 3000 {
			del(10, 1, fmt.Sprint("other", i))
		}
		del(10, 1, "k")
		p.must(10, &metapb.RangeCommand{Op: &metapb.RangeCommand_FenceBucket{FenceBucket: &metapb.FenceBucketOp{Bucket: 1, Generation: 3}}})
		drop := &metapb.RangeCommand_DropBucket{DropBucket: &metapb.DropBucketOp{Bucket: 1, Generation: 3}}
		gone := p.must(10, &metapb.RangeCommand{Version: uint32(topology.FormatOldest), Op: drop})
		bucket(11, 2, 1, gone.Waits...)
		put(11, 2, "k")

		for end := time.Now().Add(time.Hour); p.queued() > 0; time.Sleep(time.Second) {
			if time.Now().After(end) {
				t.Fatalf("%d events still wait", p.queued())
			}
		}
		var got, seqs []string
		for _, m := range to.messages() {
			if m.Bucket == "b" && m.Key == "k" {
				got, seqs = append(got, m.Event), append(seqs, sequencer(t, m))
			}
		}
		if len(got) != 3 || got[2] != "ObjectCreated:Put" {
			t.Errorf("b/k exists, but its events arrived as %v", got)
		}
		if !slices.IsSorted(seqs) {
			t.Errorf("their sequencers are %v", seqs)
		}
	})
}

func (p *plane) generation(g topology.GroupID) (generation uint64) {
	p.t.Helper()
	err := p.Read(p.t.Context(), g, func(r rangestate.Reader) error {
		info, err := r.Info()
		generation = info.Descriptor.GetGeneration()
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return generation
}
