//go:build integration

package integration

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/server/core"
	offsiterestore "cairn/server/recovery/offsite/restore"
	"cairn/server/replication/site"
	"cairn/test/testkit"
)

func TestObjectsReturnFromARoundWhoseKeysWereAboutToBeDeleted(t *testing.T) {
	t.Parallel()
	cloud, original := newProvider(t), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	_, err := original.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("photos")})
	testkit.Must(t, err)
	for _, name := range []string{"doomed", "disabled"} {
		original.cairn("keys", "create", "--alias", name)
		original.put(name, 70_000, func(in *s3.PutObjectInput) {
			in.ServerSideEncryption, in.SSEKMSKeyId = types.ServerSideEncryptionAwsKms, new("alias/"+name)
		})
	}
	want := describe(t, original.s3)
	original.cairn("keys", "delete", "alias/doomed", "--days", "7", "--yes")
	original.cairn("keys", "disable", "alias/disabled")
	cloud.backUp(original)
	wantText(t, original.output("status"), "will lose 1 KMS key")
	original.Stop()

	t.Run("drill", func(t *testing.T) {
		cfg := offsiteConfig(t.TempDir())
		at := site.Site{Endpoint: cloud.url, Plaintext: true, AccessKey: cloud.root.AccessKey, SecretKey: cloud.root.SecretKey}
		options := offsiterestore.Options{Site: at, Bucket: "acme-backup", Passphrase: offsitePassphrase, Drill: true}
		_, err := core.RestoreStore(t.Context(), cfg, core.Env{}, options)
		testkit.Must(t, err)
		wantObjects(t, startOffsiteStore(t, cfg).s3, want)
	})

	restored, out := cloud.restoreAndStart()
	wantText(t, out, "cairn keys cancel-deletion")
	restored.cairn("confirm", "--yes")
	var list admin.KeyList
	testkit.Must(t, json.Unmarshal([]byte(restored.cairn("keys", "list", "--json")), &list))
	isPostponed := func(k admin.KeyState) bool {
		return k.DeleteAt != nil && k.DeleteAt.After(time.Now().AddDate(0, 0, 29))
	}
	if !slices.ContainsFunc(list.Keys, isPostponed) {
		t.Errorf("want a deletion in 30 days, got %+v", list.Keys)
	}
	restored.cairn("keys", "cancel-deletion", "alias/doomed")
	restored.cairn("keys", "enable", "alias/doomed")
	restored.cairn("keys", "enable", "alias/disabled")
	wantObjects(t, restored.s3, want)
}
