package history_test

import (
	"testing"
	"time"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/test/testkit/harness"
)

func TestFastClockOfAnotherSiteDoesNotMakeEarlierTagsLookNew(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		early, late := []string{"a/early", "fast/early", "z/early"}, []string{"a/late", "fast/late", "z/late"}
		tag := func(keys []string) {
			for _, key := range keys {
				_, err := f.store.PutTags(f.ctx, harness.Account, objects.VersionRef{Bucket: f.Name, Key: storage.Key(key)}, []*metapb.KV{{Name: "a"}})
				f.must(err)
			}
		}
		q := f.moment()
		f.put("bad", append(early, late...)...)
		id := storage.BucketID(f.plan(q).BucketID)
		for _, key := range []storage.Key{"z/late", "fast/early"} {
			_, err := f.Core.Splits.Split(f.ctx, f.Core.Meta.AllRanges()[0].ID, cluster.Pos{Bucket: id, Key: key})
			f.must(err)
		}
		ahead := time.Now().Add(9 * time.Minute).UnixMilli()
		_, err := f.Core.Meta.Do(f.ctx, id, "fast/replica", &metapb.RangeCommand{Op: &metapb.RangeCommand_PutReplica{PutReplica: &metapb.PutReplicaOp{
			Bucket: uint64(id), Key: []byte("fast/replica"),
			Row: &metapb.ObjectRow{Seq: uint64(storage.VersionNumber(0, ahead, 2)), Nonce: 1, DeleteMarker: true, ModifiedMs: ahead},
		}}})
		f.must(err)
		tag(early)
		f.start(q)
		tag(late)
		f.wantNotes(f.finish().Notes, "skipped[a/late fast/late z/late]")
	})
}
