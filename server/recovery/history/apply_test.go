package history_test

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/test/testkit/harness"
)

func TestRestoreLeavesKeysWhoseVersionsChangeAfterTheRead(t *testing.T) {
	for name, lock := range map[string]bool{"moves": false, "copies and markers": true} {
		t.Run(name, func(t *testing.T) {
			withBucket(t, bucketKind{history: true, versioning: true, lock: lock}, changeVersionsAfterTheRead)
		})
	}
}

func changeVersionsAfterTheRead(t *testing.T, f *restoreFixture) {
	f.put("old", "erased", "hidden", "tagged")
	f.putMultipart("parts")
	erased, parts, q := f.head("erased").VersionID, f.head("parts").VersionID, f.moment()
	f.deleteVersion("hidden", f.head("hidden").VersionID)
	for _, key := range []storage.Key{"erased", "hidden", "new", "parts", "tagged"} {
		f.putWith(objects.PutInput{Key: key, Attributes: &metapb.Attributes{LegalHold: f.lock}})
	}
	f.start(q)
	var want map[string]string
	f.must(f.Core.Restores.ApplyUnsaved(f.ctx, func() {
		f.deleteVersion("erased", erased)
		f.deleteVersion("parts", parts)
		for _, key := range []storage.Key{"hidden", "new", "tagged"} {
			_, err := f.store.PutTags(f.ctx, harness.Account, objects.VersionRef{Bucket: f.Name, Key: key}, []*metapb.KV{{Name: "a"}})
			f.must(err)
		}
		want = f.contents()
	}))
	f.wantNotes(f.finish().Notes, "skipped[erased hidden new parts tagged]")
	f.wantContents(want)
}

func TestVersionReturnsPrivateIfACLsAreDisabled(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.must(f.store.PutBucketOwnershipControls(f.ctx, harness.Account, f.Name, objects.ObjectWriter))
		f.must(f.store.PutBucketPublicAccessBlock(f.ctx, harness.Account, f.Name, nil))
		f.putWith(objects.PutInput{Key: "a", ACL: &objects.ACLInput{Canned: "public-read"}})
		q := f.moment()
		f.put("bad", "a")
		f.must(f.store.PutBucketOwnershipControls(f.ctx, harness.Account, f.Name, objects.BucketOwnerEnforced))
		q.KeepPublic = true
		f.wantNotes(f.restore(q).Notes, "private[a]")
	})
}
