package s3api

import (
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// encryptionSetting returns the setting for the encryption of new objects whose requests specify none.
func encryptionSetting() setting {
	return setting{
		sub: "encryption", get: "GetBucketEncryption", put: "PutBucketEncryption", del: "DeleteBucketEncryption",
		read: "s3:GetEncryptionConfiguration", write: "s3:PutEncryptionConfiguration",
		absent: s3err.ServerSideEncryptionConfigurationNotFoundError, kept: typed[*metapb.BucketEncryption]{
			parse: parseBucketEncryption,
			print: printBucketEncryption,
			load:  func(b *objects.Bucket) (*metapb.BucketEncryption, bool) { return b.Encryption, b.Encryption != nil },
			store: putBucketEncryption,
		},
	}
}

func parseBucketEncryption(doc []byte) (*metapb.BucketEncryption, error) {
	sent, err := s3xml.ParseEncryption(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	e := &metapb.BucketEncryption{Mode: metapb.Encryption_SSE_S3, BucketKey: sent.BucketKey, Listed: len(sent.Blocked) > 0}
	switch sent.Algorithm {
	case "", "AES256": // a rule can contain only blocked encryption types
		if sent.Master != "" {
			return nil, badValue("KMSMasterKeyID", sent.Master, "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms or aws:kms:dsse")
		}
	case "aws:kms":
		e.Mode, e.Master = metapb.Encryption_SSE_KMS, strings.Clone(sent.Master) // it is in the request's buffer
	default:
		return nil, s3err.New(s3err.NotImplemented, "Dual-layer encryption (aws:kms:dsse) is not implemented: aws:kms encrypts with the same keys, once.", s3err.Field{Name: "Element", Value: "SSEAlgorithm"})
	}
	for _, kind := range sent.Blocked {
		if kind == "NONE" && len(sent.Blocked) > 1 {
			return nil, badValue("EncryptionType", kind, "NONE blocks nothing, and stands alone.")
		}
		e.NoCustomerKeys = kind == "SSE-C"
	}
	return e, nil
}

func printBucketEncryption(q *request, e *metapb.BucketEncryption) {
	q.document("ServerSideEncryptionConfiguration")
	w := &q.out
	w.Open("Rule")
	w.Open("ApplyServerSideEncryptionByDefault")
	if e.Mode == metapb.Encryption_SSE_KMS {
		w.Raw("SSEAlgorithm", "aws:kms")
		if e.Master != "" {
			w.Text("KMSMasterKeyID", e.Master)
		}
	} else {
		w.Raw("SSEAlgorithm", "AES256")
	}
	w.Close("ApplyServerSideEncryptionByDefault")
	w.Bool("BucketKeyEnabled", e.BucketKey)
	if e.Listed {
		w.Open("BlockedEncryptionTypes")
		kind := "NONE"
		if e.NoCustomerKeys {
			kind = "SSE-C"
		}
		w.Raw("EncryptionType", kind)
		w.Close("BlockedEncryptionTypes")
	}
	w.Close("Rule")
	w.Close("ServerSideEncryptionConfiguration")
}

// putBucketEncryption stores a bucket's encryption. Without one, the bucket gets the encryption of new buckets.
func putBucketEncryption(q *request, e *metapb.BucketEncryption, there bool) error {
	ctx := q.r.Context()
	if !there {
		if !q.h.cfg.EncryptBuckets {
			return q.h.backend.DeleteBucketSetting(ctx, q.acct, q.bucket, objects.EncryptionSetting)
		}
		e = &metapb.BucketEncryption{Mode: metapb.Encryption_SSE_S3}
	}
	value, err := e.MarshalVT()
	if err != nil {
		return errs.Wrap(errs.Other, "encryption", q.bucket, err)
	}
	return q.h.backend.PutBucketSetting(ctx, q.acct, q.bucket, objects.EncryptionSetting, value)
}
