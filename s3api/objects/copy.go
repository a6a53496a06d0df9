package objects

import (
	"bytes"
	"context"
	"hash"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/codec/checksum"
)

// source opens the source object of a copy, with the errors of GetObject. The caller closes it.
func (s *Store) source(ctx context.Context, acct Account, in *GetInput) (*Object, error) {
	in.forCopy = true
	o, err := s.GetObject(chunkio.Copying(ctx), acct.atSource(in.VersionID), in)
	if err != nil {
		return nil, err
	}
	if o.NotModified { // for a copy, a failed If-None-Match or If-Modified-Since is 412, too
		o.Close()
		return nil, errs.New(errs.PreconditionFailed, "copy", string(in.Key), "")
	}
	return o, nil
}

// pipe returns a reader of the source's bytes. stop ends the sender and must be called.
func pipe(o *Object) (r io.Reader, stop func()) {
	pr, pw := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		pw.CloseWithError(o.Send(pw)) // nil gives the reader io.EOF
	}()
	return pr, func() {
		pr.CloseWithError(errs.New(errs.Closed, "copy", "", ""))
		<-done
	}
}

// verifyingReader fails instead of ending unless its bytes have the checksum that the client expects.
type verifyingReader struct {
	io.Reader
	sum  hash.Hash
	want *metapb.Checksum
}

func (r verifyingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.sum.Write(p[:n])
	if err == io.EOF && !bytes.Equal(r.sum.Sum(nil), r.want.Value) {
		text := "The " + checksum.Name(r.want.Algorithm) + " you specified did not match the calculated checksum."
		err = s3err.Wrap("copy", s3err.New(s3err.BadDigest, text).Because(errs.ChecksumMismatch))
	}
	return n, err
}

// copyBytes writes the bytes of a source again. It returns their checksum unless alg is NONE, and verifies expected
// unless that is nil. Copies never share chunks (design rule 14).
func (s *Store) copyBytes(
	ctx context.Context, acct *Account, b *Bucket, to target, src *Object, alg metapb.ChecksumAlgorithm, expected *metapb.Checksum,
) (*stored, []*metapb.Checksum, error) {
	if throttle := acct.Request.Throttle; throttle != nil { // in advance, so that a delayed copy holds no buffers
		if err := throttle.AwaitBytes(src.Length); err != nil {
			return nil, nil, err
		}
	}
	var sum hash.Hash
	var tee func([]byte)
	known := src.known.checksum(alg)
	if known == nil && alg != metapb.ChecksumAlgorithm_CHECKSUM_NONE {
		if sum = checksum.New(alg); sum == nil {
			return nil, nil, errs.Newf(errs.NotImplemented, "copy", string(to.owner.Key), "checksum algorithm %v", alg)
		}
		tee = func(p []byte) { sum.Write(p) }
		s.hashed.Add(src.Length)
	}
	body, stop := pipe(src)
	defer stop()
	if expected != nil {
		body = verifyingReader{body, checksum.New(expected.Algorithm), expected}
		s.hashed.Add(src.Length)
	}
	st, err := s.writeBody(chunkio.Copying(ctx), acct, b, to, hashedBody{body, src.known.md5}, src.Length, tee)
	switch {
	case err != nil || alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE:
		return st, nil, err
	case known != nil:
		return st, []*metapb.Checksum{proto.CloneOf(known)}, nil
	}
	return st, []*metapb.Checksum{{Algorithm: alg, Value: sum.Sum(nil)}}, nil
}

// copyAlgorithm returns the checksum algorithm of a copy: the requested one, otherwise the source's, otherwise
// CRC64NVME.
func copyAlgorithm(asked metapb.ChecksumAlgorithm, src *Object) metapb.ChecksumAlgorithm {
	switch {
	case asked != metapb.ChecksumAlgorithm_CHECKSUM_NONE:
		return asked
	case len(src.Checksums) > 0:
		return src.Checksums[0].Algorithm
	}
	return metapb.ChecksumAlgorithm_CRC64NVME
}

// copyAttributes returns the attributes of the copy of an object with the attributes src.
func copyAttributes(in *CopyInput, src *metapb.Attributes) *metapb.Attributes {
	attrs := proto.CloneOf(in.Attributes)
	if attrs == nil {
		if attrs = proto.CloneOf(src); attrs == nil {
			attrs = &metapb.Attributes{}
		}
		attrs.StorageClass = in.StorageClass
		// S3 copies all headers except the website redirect.
		attrs.Headers = slices.DeleteFunc(attrs.Headers, func(h *metapb.KV) bool { return strings.EqualFold(h.Name, "x-amz-website-redirect-location") })
		if in.Redirect != nil {
			attrs.Headers = append(attrs.Headers, in.Redirect)
		}
		attrs.ChecksumAlgorithm, attrs.ChecksumFullObject = 0, false
	}
	attrs.Acl, attrs.Tags = nil, src.GetTags()
	if in.ReplaceTags {
		attrs.Tags = in.Tags
	}
	// Retention and legal hold belong to the source version and are never copied (S3: CopyObject).
	attrs.LockMode, attrs.LockUntilMs, attrs.LegalHold, attrs.LegalHoldOff = in.Retention.Mode, 0, in.LegalHold, in.LegalHoldOff
	if in.Retention.Mode != "" {
		attrs.LockUntilMs = in.Retention.Until.UnixMilli()
	}
	return attrs
}

// CheckSelf rejects a copy that would replace an object with itself. enc is the encryption of the copy: after a change
// of the bucket's encryption, clients encrypt existing objects by copying them onto themselves. A restored object can
// be copied onto itself, too, and then stays readable.
func (in *CopyInput) CheckSelf(src *Object, enc *metapb.Encryption) error {
	old := src.Attributes.GetEncryption()
	if !in.AsItIs || in.SourceBucket != in.Bucket || in.SourceKey != in.Key || src.Restore != nil ||
		old.GetMode() != enc.GetMode() || old.GetMaster() != enc.GetMaster() || old.GetBucketKey() != enc.GetBucketKey() {
		return nil
	}
	return errs.New(errs.InvalidRequest, "copy", string(in.Key), "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.")
}

// CopyObject copies an object inside the store. The bytes do not pass through the client.
func (s *Store) CopyObject(ctx context.Context, acct Account, in *CopyInput) (out *PutOutput, err error) {
	src, err := s.source(ctx, acct, &GetInput{
		Bucket: in.SourceBucket, Key: in.SourceKey, VersionID: in.SourceVersionID, Conditions: in.SourceConditions, Customer: in.SourceCustomer,
	})
	if err != nil {
		return nil, err
	}
	defer src.Close()
	if !in.ReplaceTags && len(src.Attributes.GetTags()) > 0 { // the copy reads and writes the tags
		if err := s.Authorize(ctx, acct.atSourceTags(in.SourceVersionID), in.SourceBucket, in.SourceKey); err != nil {
			return nil, err
		}
		acct.Request.Also = append(slices.Clip(acct.Request.Also), "s3:PutObjectTagging")
	}
	if src.Size > storage.PutBytesMax {
		return nil, errs.New(errs.InvalidRequest, "copy", string(in.SourceKey), "the source is larger than the 5 GiB that one copy may have; use UploadPartCopy")
	}
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) (err error) {
		// Everything here uses the settings of this bucket. If another bucket has its name at the time of the commit, the
		// bytes are copied again with the settings of that one.
		ownedBy, acl, err := b.NewObject(&acct, in.ACL)
		if err != nil {
			return err
		}
		if err := s.precheck(ctx, b, in.Key, in.Conditions); err != nil {
			return err
		}
		enc, seal, err := s.encrypt(ctx, acct, &b, in.Key, in.Encryption)
		if err == nil {
			err = in.CheckSelf(src, enc)
		}
		if err != nil {
			return err
		}
		owner := s.newOwner(&b, in.Key, s.objectWrite(src.Length))
		attrs := encrypted(with(b.classed(s.storableAttributes(&b, copyAttributes(in, src.Attributes)), in.DefaultClass), acl), enc)
		alg := copyAlgorithm(in.ChecksumAlgorithm, src)
		to := target{owner: owner, class: putClass(attrs), seal: seal}
		st, sums, err := s.copyBytes(ctx, &acct, &b, to, src, alg, in.Checksum)
		if err != nil {
			return err
		}
		defer st.close()
		if out, err = s.commitPut(ctx, b, owner, ownedBy, acct, notification.ObjectCreatedCopy, st, attrs, sums, in.Conditions); err == nil {
			out.SourceVersionID = src.VersionID
		}
		return err
	})
	return out, err
}
