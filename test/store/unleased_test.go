package store

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
)

// The gateway has cached the bucket before another one changes a setting, and then loses its lease, as in an election.
func TestGatewayWithoutALeaseUsesNoOldSettingsForTheOwner(t *testing.T) {
	encryption, err := (&metapb.BucketEncryption{Mode: metapb.Encryption_SSE_S3}).MarshalVT()
	testkit.Must(t, err)
	denial := `{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*"}]}`
	for _, c := range []struct {
		setting   string
		value     []byte
		lookupErr error
		want      errs.Kind
	}{
		{objects.EncryptionSetting, encryption, errs.New(errs.Timeout, "test", "", "cut off"), errs.Timeout},
		{objects.PolicySetting, []byte(denial), nil, errs.AccessDenied},
	} {
		t.Run(c.setting, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				store, _ := openWith(t, harness.Options{Tune: shareKeys})
				lease := &lookups{}
				gateway := told{t, leased(store, lease)}
				gateway.put()
				testkit.Must(t, store.Objects.PutBucketSetting(t.Context(), acct, "bucket", c.setting, c.value))
				lease.expired, lease.err = true, c.lookupErr

				owner := acct
				owner.Request.Action = "s3:PutObject"
				in := &objects.PutInput{Bucket: "bucket", Key: "new", Body: harness.NewBody([]byte("body")), Attributes: &metapb.Attributes{}}
				if _, err := gateway.PutObject(t.Context(), owner, in); !errs.Is(err, c.want) {
					t.Errorf("the write returns %v, want %v", err, c.want)
				}
			})
		})
	}
}
