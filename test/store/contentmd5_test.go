package store

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// The request's body verifies small uploads, and the store large ones. With SSE-KMS, the ETag is no MD5, and in
// the colder classes, the bytes may pass through the compression.
func TestWrongContentMD5StoresNothingOnAnyPath(t *testing.T) {
	tier.CI(t)
	withSmokeCluster(t, func(t *testing.T, c *smokeCluster) {
		for _, size := range []int{100, storage.ReplicateBelow - 1, storage.ReplicateBelow, 4<<20 + 1} {
			for _, way := range []struct {
				encryption types.ServerSideEncryption
				class      types.StorageClass
			}{{}, {encryption: "aws:kms"}, {class: "STANDARD_IA"}, {class: "GLACIER_IR"}} {
				ctx, key := t.Context(), fmt.Sprint(size, way)
				body := bytes.Repeat([]byte("a"), size)
				damaged, sum := append(bytes.Clone(body[1:]), 'b'), md5.Sum(body)
				digest := new(base64.StdEncoding.EncodeToString(sum[:]))
				put := func(body []byte) (*s3.PutObjectOutput, error) {
					return c.client.PutObject(ctx, &s3.PutObjectInput{Bucket: c.bucket, Key: &key, Body: bytes.NewReader(body),
						ContentMD5: digest, ServerSideEncryption: way.encryption, StorageClass: way.class})
				}
				out, err := put(body)
				testkit.Must(t, err)
				if isMD5, want := *out.ETag == fmt.Sprintf(`"%x"`, sum), way.encryption == ""; isMD5 != want {
					t.Errorf("%s: the ETag is the MD5: %t, want %t", key, isMD5, want)
				}
				if _, err := put(damaged); !strings.Contains(fmt.Sprint(err), "BadDigest") {
					t.Errorf("%s: a damaged object gets %v, want BadDigest", key, err)
				}
				c.wantBody(key, nil, body)

				upload, err := c.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: c.bucket, Key: &key,
					ServerSideEncryption: way.encryption, StorageClass: way.class})
				testkit.Must(t, err)
				_, err = c.client.UploadPart(ctx, &s3.UploadPartInput{Bucket: c.bucket, Key: &key, UploadId: upload.UploadId,
					PartNumber: new(int32(1)), Body: bytes.NewReader(damaged), ContentMD5: digest})
				parts, listErr := c.client.ListParts(ctx, &s3.ListPartsInput{Bucket: c.bucket, Key: &key, UploadId: upload.UploadId})
				testkit.Must(t, listErr)
				if !strings.Contains(fmt.Sprint(err), "BadDigest") || len(parts.Parts) > 0 {
					t.Errorf("%s: a damaged part gets %v and leaves %d parts, want BadDigest and none", key, err, len(parts.Parts))
				}
			}
		}
	})
}
