package history_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/harness"
)

func TestStartSeparatesEarlierFromLaterTagsInEveryRange(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		early, late := []string{"a/early", "m/early", "z/early"}, []string{"a/late", "m/late", "z/late"}
		tag := func(keys []string) {
			for _, key := range keys {
				_, err := f.store.PutTags(f.ctx, harness.Account, objects.VersionRef{Bucket: f.Name, Key: storage.Key(key)}, []*metapb.KV{{Name: "a"}})
				f.must(err)
			}
		}
		q := f.moment()
		f.put("bad", append(early, late...)...)
		id := storage.BucketID(f.plan(q).BucketID)
		for _, key := range []storage.Key{"z/late", "m/early"} {
			_, err := f.Core.Splits.Split(f.ctx, f.Core.Meta.AllRanges()[0].ID, topology.Pos{Bucket: id, Key: key})
			f.must(err)
		}
		tag(early)
		f.start(q)
		tag(late)
		f.wantNotes(f.finish().Notes, "skipped[a/late m/late z/late]")
	})
}

func TestFastClockOfOneSiteHidesNoTagChangeOfAnother(t *testing.T) {
	withBucket(t, bucketKind{history: true, versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "k")
		q := f.moment()
		id := f.plan(q).BucketID
		receive := func(key storage.Key, row *metapb.ObjectRow) {
			op := &metapb.PutReplicaOp{Bucket: id, Key: []byte(key), Row: row}
			_, err := f.Core.Meta.Do(f.ctx, storage.BucketID(id), key, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutReplica{PutReplica: op}})
			f.must(err)
		}
		f.must(f.Put(f.ctx, "k", nil))
		page, err := f.Core.Meta.History(f.ctx, &metapb.HistoryQuery{Bucket: id, Limit: 1})
		f.must(err)
		ahead := time.Now().Add(9 * time.Minute).UnixMilli()
		receive("other", &metapb.ObjectRow{Seq: uint64(storage.VersionNumber(0, ahead, 3)), Nonce: 1, DeleteMarker: true, ModifiedMs: ahead})
		f.start(q)
		time.Sleep(time.Second)

		tagged := proto.CloneOf(page.Rows[0].Row)
		tagged.WriteId[len(tagged.WriteId)-1] ^= 1 // each arrival is a write of its own
		tagged.Attributes = &metapb.Attributes{Tags: []*metapb.KV{{Name: "a"}}}
		tagged.Sync = &metapb.VersionSync{TagsAt: uint64(storage.VersionNumber(0, time.Now().UnixMilli(), 2))}
		receive("k", tagged)
		f.wantNotes(f.finish().Notes, "skipped[k]")
	})
}
