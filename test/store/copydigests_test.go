package store

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"io"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
)

// summedBody has a checksum, like the body of a request.
type summedBody struct {
	objects.Body
	sum *metapb.Checksum
}

func (b summedBody) Checksums() []*metapb.Checksum { return []*metapb.Checksum{b.sum} }

func checksumOfBytes(alg metapb.ChecksumAlgorithm, p []byte) *metapb.Checksum {
	sum := checksum.New(alg)
	sum.Write(p)
	return &metapb.Checksum{Algorithm: alg, Value: sum.Sum(nil)}
}

func etagOfBytes(p []byte) string {
	sum := md5.Sum(p)
	return hex.EncodeToString(sum[:])
}

func putSummed(t *testing.T, s *objects.Store, key storage.Key, p []byte, enc *objects.EncryptionInput) {
	t.Helper()
	body := summedBody{harness.NewBody(p), checksumOfBytes(metapb.ChecksumAlgorithm_CRC64NVME, p)}
	_, err := s.PutObject(t.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: key, Body: body, Encryption: enc})
	testkit.Must(t, err)
}

// wantCopy checks the digests of a copy of want, and how often it has hashed these bytes.
func wantCopy(t *testing.T, s *objects.Store, what string, want []byte, passes int64, copyIt func() (*objects.PutOutput, error)) {
	t.Helper()
	before := s.BytesHashed()
	out, err := copyIt()
	testkit.Must(t, err)
	if got := s.BytesHashed() - before; got != passes*int64(len(want)) {
		t.Errorf("%s: %d bytes were hashed, want %d times %d", what, got, passes, len(want))
	}
	opaque := out.Encryption.GetMode() == metapb.Encryption_SSE_KMS
	if isMD5 := out.ETag == etagOfBytes(want); isMD5 == opaque {
		t.Errorf("%s: the ETag is %s, and the MD5 is %s", what, out.ETag, etagOfBytes(want))
	}
	if len(out.Checksums) != 1 || !proto.Equal(out.Checksums[0], checksumOfBytes(out.Checksums[0].Algorithm, want)) {
		t.Errorf("%s: the checksums %v do not match the bytes", what, out.Checksums)
	}
}

func TestCopiesHashOnlyWhatTheyDoNotKnow(t *testing.T) {
	c, b := openWith(t, harness.Options{Tune: shareKeys})
	s, ctx := c.Objects, t.Context()
	data := testkit.Content(1, storage.PartBytesMin+200_000)
	first, last := data[:storage.PartBytesMin], data[storage.PartBytesMin:]
	kms := &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS}
	customer := &objects.CustomerKey{1}
	putSummed(t, s, "whole", last, nil)
	putSummed(t, s, "inline", last[:100], nil)
	putSummed(t, s, "kms", last, kms)
	putSummed(t, s, "customer", last, &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: customer})
	composite := &metapb.Attributes{ChecksumAlgorithm: metapb.ChecksumAlgorithm_CRC32}
	testkit.Must(t, harness.PutParts(ctx, s, &objects.CreateUploadInput{Bucket: "bucket", Key: "parts"}, first, last))
	testkit.Must(t, harness.PutParts(ctx, s, &objects.CreateUploadInput{Bucket: "bucket", Key: "one part"}, last))
	testkit.Must(t, putComposite(t, s, "composite", composite, first, last))

	for _, row := range []struct {
		in     objects.CopyInput
		want   []byte
		passes int64
	}{
		{objects.CopyInput{SourceKey: "whole"}, last, 0},
		{objects.CopyInput{SourceKey: "inline"}, last[:100], 0},
		{objects.CopyInput{SourceKey: "one part"}, last, 0},
		{objects.CopyInput{SourceKey: "whole", Encryption: kms}, last, 0},
		{objects.CopyInput{SourceKey: "whole", ChecksumAlgorithm: metapb.ChecksumAlgorithm_SHA256}, last, 1},
		{objects.CopyInput{SourceKey: "kms"}, last, 1},
		{objects.CopyInput{SourceKey: "customer", SourceCustomer: customer}, last, 1},
		{objects.CopyInput{SourceKey: "parts"}, data, 1},
		{objects.CopyInput{SourceKey: "composite"}, data, 2},
	} {
		in := row.in
		in.SourceBucket, in.Bucket, in.Key = "bucket", "bucket", "copy"
		wantCopy(t, s, string(in.SourceKey), row.want, row.passes, func() (*objects.PutOutput, error) {
			return s.CopyObject(ctx, harness.Account, &in)
		})
		if got, err := b.Get(ctx, "copy"); err != nil || !bytes.Equal(got, row.want) {
			t.Errorf("the copy of %s has wrong bytes, or %v", in.SourceKey, err)
		}
	}

	up, err := s.CreateUpload(ctx, harness.Account, &objects.CreateUploadInput{Bucket: "bucket", Key: "upload"})
	testkit.Must(t, err)
	for _, row := range []struct {
		key      storage.Key
		from     []byte
		at, size int
		passes   int64
	}{
		{"whole", last, 0, len(last), 0},
		{"whole", last, 0, len(last) - 1, 2},
		{"kms", last, 0, len(last), 1},
		{"parts", data, 0, len(first), 0},
		{"parts", data, len(first), len(last), 0},
		{"parts", data, 1, len(first), 2},
		{"parts", data, 0, len(last), 2},
		{"composite", data, len(first), len(last), 1},
	} {
		in := &objects.UploadPartCopyInput{
			SourceBucket: "bucket", SourceKey: row.key, Bucket: "bucket", Key: "upload", UploadID: up.ID, Number: 1,
			SourceRange: &objects.Range{First: int64(row.at), Last: int64(row.at + row.size - 1)},
		}
		wantCopy(t, s, "part of "+string(row.key), row.from[row.at:][:row.size], row.passes, func() (*objects.PutOutput, error) {
			return s.UploadPartCopy(ctx, harness.Account, in)
		})
	}
}

// putComposite stores a multipart object whose completion needs the checksums of its parts.
func putComposite(t *testing.T, s *objects.Store, key storage.Key, attrs *metapb.Attributes, parts ...[]byte) error {
	t.Helper()
	up, err := s.CreateUpload(t.Context(), harness.Account, &objects.CreateUploadInput{Bucket: "bucket", Key: key, Attributes: attrs})
	testkit.Must(t, err)
	complete := &objects.CompleteInput{Bucket: "bucket", Key: key, UploadID: up.ID}
	for i, p := range parts {
		in := &objects.UploadPartInput{Bucket: "bucket", Key: key, UploadID: up.ID, Number: i + 1, Body: harness.NewBody(p)}
		out, err := s.UploadPart(t.Context(), harness.Account, in)
		testkit.Must(t, err)
		complete.Parts = append(complete.Parts, objects.CompletePart{Number: in.Number, ETag: out.ETag, Checksums: out.Checksums})
	}
	_, err = s.CompleteUpload(t.Context(), harness.Account, complete)
	return err
}

func TestCopyOfAReplicaDoesNotTrustItsETag(t *testing.T) {
	r := newReceiving(t)
	r.put("ann", version("replica", func(v *sitepb.Version) { v.Row.Etag = etagOfBytes([]byte("other")) }), "abc")
	got := r.want(200, "ann", "PUT", "/copy/again", "", "X-Amz-Copy-Source:/copy/replica")
	if want := etagOfBytes([]byte("abc")); !bytes.Contains([]byte(got), []byte(want)) {
		t.Errorf("got %s, want the ETag %s", got, want)
	}
}

func TestCopyOfARestoredReplicaDoesNotTrustItsETag(t *testing.T) {
	r := newReceiving(t)
	r.put("ann", version("replica", func(v *sitepb.Version) { v.Row.Etag = etagOfBytes([]byte("other")) }), "abc")
	reverter, err := r.core.Objects.Reverter(t.Context(), "copy")
	testkit.Must(t, err)
	id, err := storage.ParseVersionID(r.send("ann", "HEAD", "/copy/replica", "").Header().Get("X-Amz-Version-Id"))
	testkit.Must(t, err)
	before := r.core.Objects.BytesHashed()
	testkit.Must(t, reverter.Copy(t.Context(), &objects.RevertInput{Key: "replica", Seq: id.Seq}))
	if n := r.core.Objects.BytesHashed() - before; n != 0 {
		t.Errorf("the restore has hashed %d bytes, although it keeps the ETag", n)
	}
	got := r.want(200, "ann", "PUT", "/copy/again", "", "X-Amz-Copy-Source:/copy/replica")
	if want := etagOfBytes([]byte("abc")); !bytes.Contains([]byte(got), []byte(want)) {
		t.Errorf("got %s, want the ETag %s", got, want)
	}
}

// duringCopy is a throttle that runs after a copy has opened its source, and before it reads the bytes.
type duringCopy func()

func (duringCopy) AdmitBucket(*objects.Bucket, bool) error { return nil }

func (f duringCopy) AwaitBytes(int64) error {
	f()
	return nil
}

func TestCopyOfASourceThatChangesHasNoWrongByte(t *testing.T) {
	harness.Unencrypted(t) // so no tag can notice the damage
	const mark = "the place of the damage"
	fs := memfs.New()
	c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 2})
	defer func() { testkit.Must(t, c.Close()) }()
	s, b := c.Objects, harness.MustMakeBucket(t, c, "bucket")
	copyWhile := func(change func()) (*objects.PutOutput, error) {
		acct := harness.Account
		acct.Request.Throttle = duringCopy(change)
		in := &objects.CopyInput{SourceBucket: "bucket", SourceKey: "source", Bucket: "bucket", Key: "copy"}
		return s.CopyObject(t.Context(), acct, in)
	}
	wantBytes := func(want []byte) {
		t.Helper()
		if got, err := b.Get(t.Context(), "copy"); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the copy has wrong bytes, or %v", err)
		}
	}
	old, marked := testkit.Content(1, 2<<20), testkit.Content(2, 2<<20)
	copy(marked[1<<20+100:], mark+" in one shard")
	putSummed(t, s, "source", old, nil)
	const byTheOverwrite = 1
	wantCopy(t, s, "overwritten", old, byTheOverwrite, func() (*objects.PutOutput, error) {
		return copyWhile(func() { putSummed(t, s, "source", marked, nil) })
	})
	wantBytes(old)
	wantCopy(t, s, "damaged", marked, 0, func() (*objects.PutOutput, error) {
		return copyWhile(func() { damageText(t, fs, mark+" in one shard") })
	})
	wantBytes(marked)

	putSummed(t, s, "source", bytes.Repeat([]byte(mark+" in all copies"), 1000), nil)
	if _, err := copyWhile(func() { damageText(t, fs, mark+" in all copies") }); !errs.Is(err, errs.Corrupt) {
		t.Errorf("the copy of a source without an intact shard returned %v, want Corrupt", err)
	}
	wantBytes(marked)
}

// damageText changes the first occurrence of a text in each file.
func damageText(t *testing.T, fs *memfs.Mem, text string) {
	t.Helper()
	names := findText(t, fs, "/data", text)
	if len(names) == 0 {
		t.Fatalf("no file contains %q", text)
	}
	for _, name := range names {
		info, err := fs.Stat(name)
		testkit.Must(t, err)
		f, err := fs.Open(name)
		testkit.Must(t, err)
		all, err := io.ReadAll(io.NewSectionReader(f, 0, info.Size()))
		testkit.Must(t, errors.Join(err, f.Close()))
		testkit.Must(t, fs.XorByte(name, int64(bytes.Index(all, []byte(text))), 1))
	}
}
