package store

import (
	"bytes"
	"errors"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/harness"
)

// TestDefaultClass checks that objects without a storage class get that of their bucket, immediately on the gateway
// where it was set. An upload gets the class at its start.
func TestDefaultClass(t *testing.T) {
	c, _ := open(t)
	s, ctx := c.Objects, t.Context()
	class := func(key storage.Key) string {
		t.Helper()
		o, err := s.HeadObject(ctx, acct, &objects.GetInput{Bucket: "bucket", Key: key})
		if err != nil {
			t.Fatal(err)
		}
		return o.Attributes.GetStorageClass()
	}
	begin := func() objects.Upload {
		t.Helper()
		up, err := s.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: "bucket", Key: "parts", Attributes: &metapb.Attributes{}, DefaultClass: true})
		if err != nil {
			t.Fatal(err)
		}
		return up
	}
	before := begin()
	for _, want := range []string{"", "INTELLIGENT_TIERING"} {
		if want != "" {
			if err := s.PutBucketSetting(ctx, acct, "bucket", objects.DefaultClassSetting, []byte(want)); err != nil {
				t.Fatal(err)
			}
		}
		for _, byDefault := range []bool{true, false} {
			if !byDefault {
				want = ""
			}
			in := &objects.PutInput{Bucket: "bucket", Key: "put", Body: harness.NewBody([]byte("0123456789")), Attributes: &metapb.Attributes{}, DefaultClass: byDefault}
			if _, err := s.PutObject(ctx, acct, in); err != nil || class("put") != want {
				t.Errorf("put: %q, %v, want %q", class("put"), err, want)
			}
			if _, err := s.CopyObject(ctx, acct, &objects.CopyInput{SourceBucket: "bucket", SourceKey: "put", Bucket: "bucket", Key: "copy", DefaultClass: byDefault}); err != nil || class("copy") != want {
				t.Errorf("copy: %q, %v, want %q", class("copy"), err, want)
			}
		}
	}
	after := begin()
	for _, up := range []objects.Upload{before, after} {
		list, err := s.ListParts(ctx, acct, &objects.ListPartsInput{Bucket: "bucket", Key: "parts", UploadID: up.ID, Max: 1})
		if err != nil || list.Upload.Attributes.GetStorageClass() != up.Attributes.GetStorageClass() {
			t.Errorf("%v, %v", list, err)
		}
	}
	if a, b := before.Attributes.GetStorageClass(), after.Attributes.GetStorageClass(); a != "" || b != "INTELLIGENT_TIERING" {
		t.Errorf("uploads have %q and %q", a, b)
	}
}

// TestTheOnePart checks that an object that is not multipart has exactly one part, number 1, with the object's
// checksum.
func TestTheOnePart(t *testing.T) {
	c, b := open(t)
	if err := b.Put(t.Context(), "key", []byte("0123456789")); err != nil {
		t.Fatal(err)
	}
	in := &objects.PutInput{Bucket: "bucket", Key: "key", Body: summed{harness.NewBody([]byte("0123456789"))}, Attributes: &metapb.Attributes{}}
	if _, err := c.Objects.PutObject(t.Context(), acct, in); err != nil {
		t.Fatal(err)
	}
	o, err := c.Objects.HeadObject(t.Context(), acct, &objects.GetInput{Bucket: "bucket", Key: "key", PartNumber: 1})
	if err != nil || o.Length != 10 || len(o.PartChecksums) != 1 || string(o.PartChecksums[0].Value) != "sum" {
		t.Errorf("%+v, %v", o, err)
	}
	var none *objects.PartError
	if _, err := c.Objects.HeadObject(t.Context(), acct, &objects.GetInput{Bucket: "bucket", Key: "key", PartNumber: 2}); !errors.As(err, &none) || none.Parts != 1 || !errs.Is(err, errs.InvalidRange) {
		t.Errorf("part 2: %v", err)
	}
}

// TestGetPart checks that a part can be read before its upload is completed, and afterwards while its object exists. A
// read of a part that is replaced meanwhile ends with the old bytes.
func TestGetPart(t *testing.T) {
	c, b := openWith(t, harness.Options{})
	s, ctx := c.Objects, t.Context()
	up, err := s.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: "bucket", Key: "key", Attributes: &metapb.Attributes{}})
	if err != nil {
		t.Fatal(err)
	}
	big := bytes.Repeat([]byte("0123456789"), storage.PartBytesMin/10)
	send := func(number int, p []byte) objects.CompletePart {
		t.Helper()
		out, err := s.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: "bucket", Key: "key", UploadID: up.ID, Number: number, Body: harness.NewBody(p)})
		if err != nil {
			t.Fatal(err)
		}
		return objects.CompletePart{Number: number, ETag: out.ETag}
	}
	get := func(number int, r *objects.Range) (*objects.Object, bool, error) {
		return s.GetPart(ctx, acct, &objects.GetPartInput{Bucket: "bucket", Key: "key", UploadID: up.ID, Number: number, Range: r})
	}
	read := func(o *objects.Object) string {
		t.Helper()
		defer o.Close()
		var buf bytes.Buffer
		if err := o.Send(&buf); err != nil {
			t.Fatal(err)
		}
		return buf.String()
	}
	first, last := send(1, big), send(3, []byte("small"))
	send(2, []byte("left out"))
	old, completed, err := get(1, nil)
	if err != nil || completed || old.ETag != first.ETag || old.Size != int64(len(big)) {
		t.Fatalf("%+v, %v, %v", old, completed, err)
	}
	first = send(1, bytes.ToUpper(append(big, 'x')))
	for more := true; more; { // removes everything that can be removed
		if _, more, err = c.Garbage.Step(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if read(old) != string(big) {
		t.Error("a part that was replaced while it was read has other bytes")
	}
	if _, _, err := get(4, nil); !errs.Is(err, errs.NotFound) {
		t.Error("a part that was not sent:", err)
	}
	if _, err := s.CompleteUpload(ctx, acct, &objects.CompleteInput{Bucket: "bucket", Key: "key", UploadID: up.ID, Parts: []objects.CompletePart{first, last}}); err != nil {
		t.Fatal(err)
	}
	o, completed, err := get(3, &objects.Range{First: 1, Last: 3})
	if err != nil || !completed || o.Size != 5 || !o.Partial || read(o) != "mal" {
		t.Errorf("%+v, %v, %v", o, completed, err)
	}
	if _, _, err := get(2, nil); !errs.Is(err, errs.NotFound) {
		t.Error("a part that was left out:", err)
	}
	if err := b.Delete(ctx, "key"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := get(3, nil); !errs.Is(err, errs.NoSuchUpload) {
		t.Error("a part of an object that is gone:", err)
	}
}

// summed is a body with a checksum.
type summed struct{ objects.Body }

func (summed) Checksums() []*metapb.Checksum {
	return []*metapb.Checksum{{Algorithm: metapb.ChecksumAlgorithm_SHA1, Value: []byte("sum")}}
}
