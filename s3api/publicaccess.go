package s3api

import (
	"strings"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// Package objects applies a public access block, except BlockPublicPolicy. That is applied here, when a policy is set.

func parsePublicAccessBlock(doc []byte) (*objects.PublicAccessBlock, error) {
	p, says, err := s3xml.ParsePublicAccessBlock(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	if !says {
		return nil, s3err.New(s3err.InvalidRequest, "Must specify at least one configuration.")
	}
	block := objects.PublicAccessBlock(p)
	return &block, nil
}

func printPublicAccessBlock(q *request, p *objects.PublicAccessBlock) {
	q.document("PublicAccessBlockConfiguration")
	w := &q.out
	w.Bool("BlockPublicAcls", p.BlockPublicAcls)
	w.Bool("IgnorePublicAcls", p.IgnorePublicAcls)
	w.Bool("BlockPublicPolicy", p.BlockPublicPolicy)
	w.Bool("RestrictPublicBuckets", p.RestrictPublicBuckets)
	w.Close("PublicAccessBlockConfiguration")
}

// knownOwnership reports whether S3 has this object ownership.
func knownOwnership(s string) bool {
	return s == objects.BucketOwnerEnforced || s == objects.BucketOwnerPreferred || s == objects.ObjectWriter
}

func parseOwnership(doc []byte) (string, error) {
	ownership, err := s3xml.ParseOwnershipControls(doc)
	if err != nil {
		return "", xmlError(err)
	}
	return strings.Clone(ownership), nil // it is in the request's buffer
}

// putOwnership stores a bucket's object ownership; "" deletes it.
func putOwnership(q *request, ownership string, _ bool) error {
	err := q.h.backend.PutBucketOwnershipControls(q.r.Context(), q.acct, q.bucket, ownership)
	if errs.Is(err, errs.InvalidState) {
		return s3err.New(s3err.InvalidBucketAclWithObjectOwnership, "")
	}
	return err
}

func printOwnership(q *request, ownership string) {
	q.document("OwnershipControls")
	w := &q.out
	w.Open("Rule")
	w.Raw("ObjectOwnership", ownership)
	w.Close("Rule")
	w.Close("OwnershipControls")
}
