package server_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/test/testkit"
)

func TestRenameInTheConsoleKeepsProtectionOrIsRefused(t *testing.T) {
	l := newLab(t)
	bucket := aws.String("kept")
	_, err := l.root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: bucket, ObjectOwnership: types.ObjectOwnershipObjectWriter, ObjectLockEnabledForBucket: aws.Bool(true)})
	testkit.Must(t, err)
	key, err := admin.CreateKey.Call(t.Context(), l.admin, &admin.KeySpec{})
	testkit.Must(t, err)
	// zoe can use the key only with the context, so a copy without it would fail.
	l.user("zoe", `{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject","s3:DeleteObject"],"Resource":"*"},
		{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{"StringEquals":{"kms:EncryptionContext:team":"red"}}}`)
	browser, _ := l.signIn(l.keys["zoe"][0], l.keys["zoe"][1])
	for name, tc := range map[string]struct {
		in   s3.PutObjectInput
		want int
	}{
		"plain": {want: 200},
		"context": {s3.PutObjectInput{ServerSideEncryption: types.ServerSideEncryptionAwsKms, SSEKMSKeyId: &key.ID, BucketKeyEnabled: aws.Bool(false),
			SSEKMSEncryptionContext: aws.String(base64.StdEncoding.EncodeToString([]byte(`{"team":"red"}`)))}, 200},
		"acl":  {s3.PutObjectInput{ACL: types.ObjectCannedACLPublicRead}, 403},
		"hold": {s3.PutObjectInput{ObjectLockLegalHoldStatus: types.ObjectLockLegalHoldStatusOn, ChecksumAlgorithm: types.ChecksumAlgorithmCrc32}, 403},
	} {
		tc.in.Bucket, tc.in.Key, tc.in.Body = bucket, &name, strings.NewReader("text")
		_, err := l.root.PutObject(t.Context(), &tc.in)
		testkit.Must(t, err)
		if got, text := browser.do("POST", "/api/copy", "application/json", `{"bucket":"kept","key":"`+name+`","to":"new-`+name+`","move":true}`); got != tc.want {
			t.Errorf("%s: %d %s, want %d", name, got, text, tc.want)
		}
	}
}
