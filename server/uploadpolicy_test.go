package server_test

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
)

// denyWrites returns a statement for the bucket team.
func denyWrites(operator, key, value string) string {
	return fmt.Sprintf(`{"Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::team/*",`+
		`"Condition":{%q:{"s3:x-amz-server-side-encryption%s":%q}}}`, operator, key, value)
}

func (l *lab) beginUpload(in s3.CreateMultipartUploadInput) *string {
	l.Helper()
	in.Bucket, in.Key = new("team"), new("large")
	up, err := l.root.CreateMultipartUpload(l.Context(), &in)
	l.must(nil, err)
	return up.UploadId
}

// continueUpload sends a part, a copied part and a completion twice, and returns their error codes.
func (l *lab) continueUpload(id *string, in s3.CreateMultipartUploadInput) string {
	ctx, bucket, key := l.Context(), new("team"), new("large")
	_, copyErr := l.root.UploadPartCopy(ctx, &s3.UploadPartCopyInput{Bucket: bucket, Key: key, UploadId: id, PartNumber: new(int32(2)),
		CopySource: new("copies/a"), SSECustomerAlgorithm: in.SSECustomerAlgorithm, SSECustomerKey: in.SSECustomerKey,
		SSECustomerKeyMD5: in.SSECustomerKeyMD5})
	part, partErr := l.root.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: key, UploadId: id, PartNumber: new(int32(1)),
		Body: strings.NewReader("x"), SSECustomerAlgorithm: in.SSECustomerAlgorithm, SSECustomerKey: in.SSECustomerKey,
		SSECustomerKeyMD5: in.SSECustomerKeyMD5})
	if partErr != nil {
		part = &s3.UploadPartOutput{ETag: new("none")}
	}
	codes := code(copyErr) + code(partErr)
	for range 2 {
		_, err := l.root.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: key, UploadId: id,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: new(int32(1)), ETag: part.ETag}}}})
		codes += code(err)
	}
	return codes
}

func TestPartsAreJudgedByTheEncryptionOfTheirUpload(t *testing.T) {
	l := newLab(t)
	l.wants(200, "root", "PUT", "/copies/a", nil)
	key, err := admin.CreateKey.Call(t.Context(), l.admin, &admin.KeySpec{Alias: "team"})
	l.must(nil, err)
	id, arn := key.ID, key.ARN
	secret := make([]byte, 32)
	sum := md5.Sum(secret)
	type upload = s3.CreateMultipartUploadInput
	aes := upload{ServerSideEncryption: "AES256"}
	kms := func(key string) upload { return upload{ServerSideEncryption: "aws:kms", SSEKMSKeyId: &key} }
	customer := upload{SSECustomerAlgorithm: new("AES256"), SSECustomerKey: new(base64.StdEncoding.EncodeToString(secret)),
		SSECustomerKeyMD5: new(base64.StdEncoding.EncodeToString(sum[:]))}
	for _, c := range []struct {
		statement       string
		allowed, denied upload
	}{
		{denyWrites("Null", "", "true"), aes, customer},
		{denyWrites("StringNotEquals", "", "AES256"), aes, kms(arn)},
		{denyWrites("StringNotEquals", "", "aws:kms"), upload{ServerSideEncryption: "aws:kms"}, aes},
		{denyWrites("StringNotEquals", "-aws-kms-key-id", arn), kms(arn), upload{ServerSideEncryption: "aws:kms"}},
		{denyWrites("StringNotEquals", "-aws-kms-key-id", id), kms(id), aes},
		{denyWrites("StringNotEquals", "-aws-kms-key-id", "alias/team"), kms("alias/team"), kms("alias/aws/s3")},
		{denyWrites("Null", "-aws-kms-key-id", "false"), upload{ServerSideEncryption: "aws:kms"}, kms(arn)},
		{denyWrites("Null", "-customer-algorithm", "true"), customer, aes},
		{denyWrites("Null", "", "false"), upload{}, kms(arn)}, // only the bucket's default
	} {
		l.policy("")
		earlier := l.beginUpload(c.denied)
		l.policy(c.statement)
		if got := l.continueUpload(l.beginUpload(c.allowed), c.allowed); got != "" {
			t.Errorf("%s: an upload that could begin gets %s", c.statement, got)
		}
		if got := l.continueUpload(earlier, c.denied); got != strings.Repeat("AccessDenied", 4) {
			t.Errorf("%s: an earlier upload with another encryption gets %q", c.statement, got)
		}
	}
}

func TestOnlyPartsCanUseTheEncryptionOfAnUpload(t *testing.T) {
	l := newLab(t)
	other := *l.beginUpload(s3.CreateMultipartUploadInput{ServerSideEncryption: "aws:kms"})
	l.policy(denyWrites("StringNotEquals", "", "AES256"))
	id := *l.beginUpload(s3.CreateMultipartUploadInput{ServerSideEncryption: "AES256"})
	l.wants(200, "root", "PUT", "/team/large?partNumber=1&uploadId="+id, nil)
	l.wants(403, "root", "PUT", "/team/large?partNumber=1&uploadId="+other, map[string]string{"X-Amz-Server-Side-Encryption": "AES256"})
	l.wants(403, "root", "PUT", "/team/large?partNumber=1&uploadId="+strings.Repeat("0", len(id)), nil) // as for one that exists
	l.wants(403, "root", "PUT", "/team/small?partNumber=1&uploadId="+id, nil)
	l.wants(403, "root", "POST", "/team/large?uploads=", nil)
}

func TestKeyOfAPrefixFindsItsBucketAndOnlyItsOwnUploads(t *testing.T) {
	l := newLab(t)
	key, err := admin.AddUser.Call(t.Context(), l.admin, &admin.UserSpec{Name: "app", Bucket: "team", Prefix: "app/", Write: true})
	l.must(nil, err)
	l.keys["app"] = [2]string{key.AccessKey, key.SecretKey}
	l.wants(200, "root", "POST", "/team/apple/secret?uploads=", nil)
	l.wants(200, "app", "POST", "/team/app/layer?uploads=", nil)
	for _, prefix := range []string{"app%2F", "app"} {
		text := l.wants(200, "app", "GET", "/team?prefix="+prefix+"&uploads=", nil)
		if !strings.Contains(text, "app/layer") || strings.Contains(text, "secret") {
			t.Errorf("prefix %s: want only the upload in the key's prefix, got %s", prefix, text)
		}
	}
	l.wants(403, "app", "GET", "/team?prefix=ap&uploads=", nil)
	l.wants(403, "app", "GET", "/team?uploads=", nil)
	l.wants(403, "app", "GET", "/team?prefix=apple%2F&uploads=", nil)
	l.wants(403, "app", "GET", "/team", nil)
	l.wants(403, "app", "PUT", "/new", nil)
	for method, want := range map[string]int{"HEAD": 200, "PUT": 409} {
		l.policy("")
		l.wants(want, "app", method, "/team", nil)
		l.wants(403, "app", method, "/copies", nil)
		l.wants(403, "zoe", method, "/team", nil)
		l.policy(`{"Effect":"Deny","Principal":"*","NotAction":"s3:GetBucketLocation",` + inTeam + `}`)
		l.wants(403, "app", method, "/team", nil)
	}
}
