package s3api

import (
	"strings"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// regionBytesMax limits a region that a client chooses, because the verifier caches signing keys by region.
const regionBytesMax = 64

func (h *handler) acceptsAnyRegion() bool { return h.cfg.AnyRegion || h.cfg.MinIO != nil }

// regionFor returns the region for which a request must be signed, if its client has signed it for claimed.
func (h *handler) regionFor(claimed string) string {
	if h.acceptsAnyRegion() && len(claimed) <= regionBytesMax {
		return claimed
	}
	return h.cfg.Region
}

// setErrorRegion names the region in an error's headers, because a response to HEAD has no body from which a client
// could correct itself. SDKs also look for a bucket's region with an unsigned HeadBucket, and take the header as proof
// that the bucket exists.
func (q *request) setErrorRegion(code s3err.Code) {
	if code != s3err.NoSuchBucket && (!q.h.acceptsAnyRegion() || q.op.name == "HeadBucket") {
		q.set("x-amz-bucket-region", q.h.cfg.Region)
	}
}

// checkLocation accepts no region, and those for which a client may sign. EU is S3's old name of eu-west-1.
func (h *handler) checkLocation(location string) error {
	region := location
	if region == "EU" {
		region = "eu-west-1"
	}
	if region == "" || region == h.regionFor(region) {
		return nil
	}
	field := s3err.Field{Name: "LocationConstraint", Value: errs.Clip(location)}
	if !looksLikeRegion(region) {
		return s3err.New(s3err.InvalidLocationConstraint, "", field)
	}
	return s3err.New(s3err.IllegalLocationConstraintException,
		"The "+errs.Clip(location)+" location constraint is incompatible for the region specific endpoint this request was sent to.", field)
}

// looksLikeRegion reports whether a name has the form of AWS's regions, such as eu-west-1.
func looksLikeRegion(name string) bool { return strings.Count(name, "-") >= 2 }
