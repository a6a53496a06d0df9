package settings_test

import (
	"strings"
	"testing"

	"cairn/s3api/minio/miniopolicy"
	"cairn/server/migration/settings"
)

func itemsOf(changes []settings.Change, err error) (items []settings.Item, _ error) {
	for _, c := range changes {
		items = append(items, c.Item)
	}
	return items, err
}

// Each kind of revocation in the old store is found until cairn has it too, even if the import is
// repeated. Changes in cairn alone are not.
func TestRevocationsInTheOldStoreAreFound(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	d, err := b.core.Identities.In(b.cfg.Account)
	b.must(err)
	m, files := miniopolicy.NewDirectory(d), exported()
	old := func() *oldStore {
		return b.old("MinIO", map[string]string{"/minio/admin/v3/export-iam": zipped(files)})
	}
	var recorded []settings.Item
	start := func() {
		items, err := b.Users(ctx, old().Link, true)
		b.must(err)
		recorded = settings.Record(recorded, items)
	}
	finds := func(lines ...string) {
		t.Helper()
		b.lists(lines...)(itemsOf(b.UserChanges(ctx, old().Link, recorded)))
	}
	start()
	b.must(m.SetUserDisabled(ctx, "bob", false))
	b.must(m.RemoveUser(ctx, "dan"))
	finds()

	for _, edit := range [][3]string{
		{"users", "'cat':", "'new':"}, {"users", "secret-of-eve", "rotated-secret"}, {"policies", "${aws:username}/*", "${aws:username}/in/*"},
		{"groups", "'devs':{'status':'enabled'", "'devs':{'status':'disabled'"}, {"user_mappings", "home,gone", "taken"},
		{"svcaccts", "s3:ListBucket", "s3:GetBucketLocation"}, {"svcaccts", "'ofroot':", "'other':"},
	} {
		files[edit[0]] = strings.Replace(files[edit[0]], edit[1], edit[2], 1)
	}
	revoked := []string{"user cat: kept: removed", "user eve: kept: changed", "policy home: kept: changed", "group devs: kept: changed", "user ann: kept: changed",
		"service account app: kept: changed", "service account ofroot: kept: removed"}
	finds(append(revoked, "user new: skipped: repeat", "service account other: skipped: repeat")...)
	start()
	finds(revoked...)

	b.must(m.RemoveUser(ctx, "cat"))
	b.must(m.RemoveServiceAccount(ctx, "ofroot"))
	b.must(m.PutUser(ctx, "eve", "rotated-secret", false))
	b.must(m.SetGroupDisabled(ctx, "devs", true))
	finds("policy home: kept", "user ann: kept", "service account app: kept")

	refused := b.old("MinIO", map[string]string{"/minio/admin/v3/export-iam": "denied"})
	b.lists("users all: skipped: cannot be compared")(itemsOf(b.UserChanges(ctx, refused.Link, recorded)))
}

func TestBucketChangesInTheOldStoreAreFound(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	docs := settingsOf("photos")
	delete(docs, "/photos?publicAccessBlock")
	recorded, err := b.Bucket(ctx, b.old("MinIO", docs).Link, "photos", true)
	b.must(err)
	changes := func() ([]settings.Change, error) {
		return b.BucketChanges(ctx, b.old("MinIO", docs).Link, "photos", recorded)
	}
	b.gets(ownRoot, "DELETE photos?tagging=", 200)
	b.lists()(itemsOf(changes()))

	docs = settingsOf("photos")
	delete(docs, "/photos?acl")
	delete(docs, "/photos?cors")
	docs["/photos?policy"] = strings.Replace(docs["/photos?policy"], "pub*", "pub/less/*", 1)
	b.lists("bucket ACL photos: kept: removed", "CORS photos: kept: removed", "bucket policy photos: kept: same change", "public access block photos: skipped: new")(itemsOf(changes()))

	docs["/photos?cors"] = "denied"
	send(b.link(b.endpoint, ownRoot), "PUT photos?acl=", "", "X-Amz-Acl", "private")
	send(b.link(b.endpoint, ownRoot), "PUT photos?policy=", document(`{'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'@photos/own'}`))
	b.lists("CORS photos: kept: cannot be compared", "bucket policy photos: kept: both stores", "public access block photos: skipped")(itemsOf(changes()))
}
