package server_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/storage"
	"cairn/test/testkit/tier"
)

func TestReadersNamePartsByTheirPosition(t *testing.T) {
	tier.CI(t)
	l, ctx, bucket, key := newLab(t), t.Context(), new("team"), new("large")
	id := l.beginUpload(s3.CreateMultipartUploadInput{ChecksumAlgorithm: "CRC32"})
	var parts []types.CompletedPart
	var contents [][]byte
	for _, number := range []int32{2, 3, 10_000} {
		data := bytes.Repeat([]byte{byte(number)}, storage.PartBytesMin+int(number))
		out, err := l.root.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: key, UploadId: id, PartNumber: &number,
			Body: bytes.NewReader(data), ChecksumAlgorithm: "CRC32"})
		l.must(nil, err)
		parts = append(parts, types.CompletedPart{PartNumber: &number, ETag: out.ETag, ChecksumCRC32: out.ChecksumCRC32})
		contents = append(contents, data)
	}
	l.must(l.root.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: key, UploadId: id,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}}))
	for i, want := range contents {
		position := int32(i + 1)
		out, err := l.root.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: key, PartNumber: &position, ChecksumMode: "ENABLED"})
		l.must(nil, err)
		got, err := io.ReadAll(out.Body)
		if err != nil || !bytes.Equal(got, want) || *out.PartsCount != 3 || *out.ChecksumCRC32 != *parts[i].ChecksumCRC32 {
			t.Errorf("part %d: %d bytes, %+v, %v", position, len(got), out, err)
		}
		page, err := l.root.GetObjectAttributes(ctx, &s3.GetObjectAttributesInput{Bucket: bucket, Key: key, MaxParts: new(int32(1)),
			PartNumberMarker: new(fmt.Sprint(i)), ObjectAttributes: []types.ObjectAttributes{"ObjectParts"}})
		l.must(nil, err)
		if p := page.ObjectParts.Parts[0]; *p.PartNumber != position || int(*p.Size) != len(want) || *page.ObjectParts.IsTruncated != (i < 2) {
			t.Errorf("the attributes of part %d have the number %d and %d bytes", position, *p.PartNumber, *p.Size)
		}
	}
	l.wants(416, "root", "GET", "/team/large?partNumber=4", nil)
	l.wants(416, "root", "GET", "/team/large?partNumber=10000", nil)
}
