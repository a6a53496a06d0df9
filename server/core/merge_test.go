package core

import (
	"bytes"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/storage"
	"cairn/storage/repair/garbage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func (s *eventStore) splitAt(g topology.GroupID, bucket storage.BucketID, key storage.Key) topology.GroupID {
	s.Helper()
	time.Sleep(time.Second) // the controller follows the topology by now, and it contains g
	child, err := s.Splits.Split(s.Context(), g, topology.Pos{Bucket: bucket, Key: key})
	s.must(err)
	return child
}

// mergeFirst merges the first two ranges, as soon as all their replicas have caught up.
func (s *eventStore) mergeFirst() {
	s.Helper()
	err := s.Splits.Merge(s.Context(), topology.FirstRange)
	for try := 0; err != nil && try < 30; try++ {
		time.Sleep(time.Second)
		err = s.Splits.Merge(s.Context(), topology.FirstRange)
	}
	if err != nil {
		s.Fatal(err)
	}
}

// A chunk that waits in a garbage row is no orphan, even if the parent that wrote the row was merged away: a reader may
// still need it.
func TestGarbageOfAMergedParentStaysReferenced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cfg := config.Default()
		cfg.DataDir, cfg.CacheBytes, cfg.BufferBytes, cfg.Reserve = "/data", 4<<20, 32<<20, 1
		c, err := Open(t.Context(), cfg, Env{FS: memfs.New(), Tune: func(tune *Tuning) { tune.Workers = false }})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s, m := &eventStore{T: t, Core: c, acct: objects.Account{ID: "owner"}}, c.repairMeta()
		s.must(c.Objects.CreateBucket(t.Context(), s.acct, "bucket", objects.BucketOptions{Region: "us-east-1"}))
		parent := s.splitAt(topology.FirstRange, 1, "m")
		_, err = c.Objects.PutObject(t.Context(), s.acct, &objects.PutInput{
			Bucket: "bucket", Key: "z", Body: eventBody{bytes.NewReader(make([]byte, 20_000))}, Attributes: &metapb.Attributes{},
		})
		s.must(err)
		s.put("bucket", "z")
		rows, err := m.Garbage(t.Context(), parent, garbage.ID{}, 1)
		if err != nil || len(rows) != 1 {
			t.Fatalf("got the garbage rows %v (%v), want one in the parent", rows, err)
		}
		s.splitAt(parent, 1, "t")
		s.mergeFirst()
		for chunk, want := range map[storage.ChunkID]bool{storage.ChunkID(rows[0].Row.Chunks[0].Id): true, {1}: false} {
			if refers, _, err := m.Refers(t.Context(), storage.Owner{Bucket: 1, Key: "z"}, chunk); refers != want || err != nil {
				t.Errorf("a row names chunk %v: got %v (error: %v), want %v", chunk, refers, err, want)
			}
		}
	})
}

func TestEventsThatWaitForAMergedRangeAreDelivered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openEvents(t, memfs.New(), true)
		defer s.Close()
		gone := s.splitAt(topology.FirstRange, 1, "m")
		s.mergeFirst()

		_, err := s.Meta.Sys(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_PutTarget{PutTarget: &metapb.PutTargetOp{Target: webhook("mine")}}})
		s.must(err)
		s.must(s.Objects.CreateBucket(t.Context(), s.acct, "bucket", objects.BucketOptions{Region: "us-east-1"}))
		rules := &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{
			Id: "rule", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:us-east-1:0:mine", Events: []string{"s3:ObjectCreated:*"},
		}}}
		row := &metapb.BucketRow{Id: 1, Generation: 100, Events: &metapb.BucketEvents{
			Name: "bucket", Owner: "owner", Region: "us-east-1", Config: rules, After: []*metapb.EventsWait{{Group: uint64(gone), Seq: 5}},
		}}
		_, err = s.Meta.DoGroup(t.Context(), topology.FirstRange,
			&metapb.RangeCommand{Op: &metapb.RangeCommand_PutBucket{PutBucket: &metapb.PutBucketOp{Row: row}}})
		s.must(err)
		s.put("bucket", "z")
		time.Sleep(time.Minute)
		if got := s.inboxes["mine"].take(); len(got) != 1 {
			t.Errorf("delivered %q, want one event", got)
		}
	})
}
