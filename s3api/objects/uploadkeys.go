package objects

import (
	"context"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Only the request that begins a multipart upload chooses its encryption. So policies judge the parts and the completion
// by the headers with which a client can ask for that encryption. There may be several, because a key has several names
// and a bucket has a default. One of them must be allowed.

// encryptionHeaders contains the values of the condition keys about encryption; "": no such header.
type encryptionHeaders struct{ method, kmsKey, customerAlgorithm string }

// field returns the value of a condition key, and whether it is about encryption.
func (h *encryptionHeaders) field(name string) (value string, is bool) {
	switch name {
	case "s3:x-amz-server-side-encryption":
		return h.method, true
	case "s3:x-amz-server-side-encryption-aws-kms-key-id":
		return h.kmsKey, true
	case "s3:x-amz-server-side-encryption-customer-algorithm":
		return h.customerAlgorithm, true
	}
	return "", false
}

// uploadKeys contains the condition keys that a request takes from its upload. They are read when a policy first asks.
type uploadKeys struct {
	read       bool
	found      bool               // otherwise, the request is judged by its own headers
	encryption *metapb.Encryption // nil: none
	headers    encryptionHeaders
}

// ofUpload returns a condition key of a request that continues an upload, and whether the upload decides it.
func (k *requestKeys) ofUpload(name string) (values []string, known bool) {
	u := &k.upload
	if _, is := u.headers.field(name); !is {
		return nil, false
	}
	if !u.read {
		var err error
		u.read = true
		if u.encryption, u.found, err = k.s.uploadEncryption(k.ctx, *k.b, k.key, k.acct.Request.UploadID); err != nil {
			k.err = err
		}
		u.headers = headersFor(u.encryption)
	}
	if value, _ := u.headers.field(name); value != "" {
		return []string{value}, true
	}
	return nil, u.found
}

// uploadEncryption returns the encryption of an upload. Clients repeat completions, so it also finds a completed one.
func (s *Store) uploadEncryption(
	ctx context.Context, b Bucket, key storage.Key, uploadID string,
) (enc *metapb.Encryption, found bool, err error) {
	id, err := storage.ParseUploadID(uploadID)
	if err == nil {
		err = s.viewOf(ctx, b, key, func(v rangestate.Reader) error {
			attributes, err := uploadAttributes(v, b, key, id)
			enc = attributes.GetEncryption()
			return err
		})
	}
	switch errs.KindOf(err) {
	case errs.NoSuchUpload, errs.NotFound, errs.NoSuchBucket:
		return nil, false, nil
	}
	return enc, err == nil, err
}

func uploadAttributes(v rangestate.Reader, b Bucket, key storage.Key, id storage.UploadID) (*metapb.Attributes, error) {
	up, err := clientUpload(v, b, key, id)
	if !errs.Is(err, errs.NoSuchUpload) {
		return up.GetAttributes(), err
	}
	done, err := v.Completed(b.ID, key, id)
	if err != nil {
		return nil, err
	}
	row, err := v.VersionBySeq(b.ID, key, storage.Seq(done.VersionSeq))
	return row.GetAttributes(), err
}

// headersFor returns the usual headers that ask for an encryption.
func headersFor(enc *metapb.Encryption) encryptionHeaders {
	switch enc.GetMode() {
	case metapb.Encryption_SSE_S3:
		return encryptionHeaders{method: "AES256"}
	case metapb.Encryption_SSE_KMS:
		return encryptionHeaders{method: "aws:kms", kmsKey: enc.Master}
	case metapb.Encryption_SSE_C:
		return encryptionHeaders{customerAlgorithm: "AES256"}
	}
	return encryptionHeaders{}
}

// otherHeadersFor returns all other headers that ask for an encryption in a bucket.
func (s *Store) otherHeadersFor(ctx context.Context, b *Bucket, enc *metapb.Encryption) (all []encryptionHeaders, err error) {
	isDefault := enc.GetMode() == b.Encryption.GetMode()
	if enc.GetMode() == metapb.Encryption_SSE_KMS && s.cfg.Keys != nil {
		names, err := s.cfg.Keys.OtherNames(ctx, enc.Master)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			all = append(all, encryptionHeaders{method: "aws:kms", kmsKey: name})
		}
		isDefault = isDefault && (b.Encryption.Master == enc.Master || slices.Contains(names, b.Encryption.Master))
	}
	if isDefault {
		all = append(all, encryptionHeaders{})
	}
	return all, nil
}

// judgeOtherHeaders is called with the denial of a request whose upload has an encryption. It returns nil if policies
// allow another way to ask for that encryption.
func (s *Store) judgeOtherHeaders(keys *requestKeys, denial error) error {
	others, err := s.otherHeadersFor(keys.ctx, keys.b, keys.upload.encryption)
	if err != nil {
		return err
	}
	for _, headers := range others {
		keys.upload.headers = headers
		if err := s.judge(keys); !errs.Is(err, errs.AccessDenied) {
			return err
		}
	}
	return denial
}
