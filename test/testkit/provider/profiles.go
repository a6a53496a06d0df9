package provider

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// Profile is what a provider does differently from cairn. The zero value changes nothing. Only MinIO was run:
// each other habit comes from the source next to it, or is marked as an assumption.
type Profile struct {
	Name   string
	Server string // the value of that header

	// Redirect is the status for a bucket of another region; 0: an account has only one region.
	Redirect int
	// KeyWriteInterval is the least time between two writes of a key. An earlier one gets 429.
	KeyWriteInterval time.Duration
	// Hiccups are the responses, in turn, to every HiccupEvery-th request.
	Hiccups     []Refusal
	HiccupEvery int
	RetryAfter  string // the value of that header in every 503

	LockNeedsChecksum bool // an object or part with a retention, even the bucket's default, needs a checksum
	OneChecksum       bool // Content-MD5 together with another checksum is an error
	Generations       bool // versions are called generations, and have a listing of their own

	AlwaysVersions     bool // each new bucket has versioning
	PairsMarkerRules   bool // a lifecycle rule for delete markers is an error without one that expires objects
	SilentExpiry       bool // responses do not announce an expiry
	AnnouncesOldExpiry bool // a rule for noncurrent versions is announced as the expiry of a current one

	// Knows are its operations. A request with another parameter gets 501, even if the real provider would ignore it.
	Knows         *Parameters
	UnknownWrites []string // headers of writes that get 501
	IgnoredWrites []string // headers of writes that have no effect

	// Completes reports whether an upload can be completed with parts of these sizes. It has uploaded parts in all.
	Completes func(sizes []int64, uploaded int) bool
	// Head changes the successful response to a HEAD request for an object.
	Head func(*http.Request, http.Header)
}

// All returns the profiles of all providers.
func All() []Profile {
	return []Profile{AWS(), Backblaze(), Cloudflare(), Google(), Wasabi(), Ceph(), MinIO()}
}

// AWS returns the profile of Amazon S3, from its API reference (PutObject, error responses).
func AWS() Profile {
	return Profile{Name: "AWS", Server: "AmazonS3", Redirect: http.StatusMovedPermanently, LockNeedsChecksum: true, Knows: s3Parameters()}
}

// Backblaze returns the profile of Backblaze B2.
func Backblaze() Profile {
	return Profile{
		Name: "Backblaze B2", Server: "nginx",
		// Its article "What To Do When You Get a B2 503" calls both normal. Their frequency is exaggerated.
		Hiccups: []Refusal{
			{Status: http.StatusServiceUnavailable, Code: "ServiceUnavailable"},
			{Status: http.StatusInternalServerError, Code: "InternalError"},
		},
		HiccupEvery:    17,
		AlwaysVersions: true, // backblaze.com/apidocs/s3-delete-object
		// Assumptions: it has AWS's rule for locks, and neither tags nor conditional writes. It announces no expiry. It lists the two
		// lifecycle rules as a pair (backblaze.com/apidocs/s3-get-lifecycle-configuration), so it needs both.
		SilentExpiry: true, PairsMarkerRules: true, Knows: backblazeParameters(),
		LockNeedsChecksum: true,
		UnknownWrites:     []string{"X-Amz-Tagging", "If-Match", "If-None-Match"},
		// backblaze.com/apidocs/s3-head-object
		Head: func(_ *http.Request, h http.Header) {
			if h["Cache-Control"] == nil {
				h.Set("Cache-Control", "max-age=0, no-cache, no-store")
			}
		},
	}
}

// Cloudflare returns the profile of Cloudflare R2. Its buckets must not have versioning. Server.Lock is its only kind of lock.
func Cloudflare() Profile {
	return Profile{
		Name: "Cloudflare R2", Server: "cloudflare",
		KeyWriteInterval: time.Second, // developers.cloudflare.com/r2/platform/limits
		OneChecksum:      true,        // github.com/vectordotdev/vector/issues/23029
		// developers.cloudflare.com/r2/api/s3/api. A PUT still returns a version ID (github.com/rustfs/rustfs/issues/7999).
		Knows:         cloudflareParameters(),
		UnknownWrites: []string{"X-Amz-Tagging"},
		Head:          func(_ *http.Request, h http.Header) { h.Del("X-Amz-Version-Id") },
		// developers.cloudflare.com/r2/objects/multipart-objects
		Completes: func(sizes []int64, _ int) bool {
			last := len(sizes) - 1
			return sizes[last] <= sizes[0] && len(slices.Compact(sizes[:last])) <= 1
		},
	}
}

// Google returns the profile of the XML API of Google Cloud Storage.
func Google() Profile {
	return Profile{
		Name: "Google Cloud Storage", Server: "UploadServer",
		KeyWriteInterval: time.Second, // cloud.google.com/storage/quotas
		Generations:      true,        // cloud.google.com/storage/docs/xml-api/get-bucket-list
		Knows:            googleParameters(),
		// An assumption: for writes, it has conditions on generations instead.
		IgnoredWrites: []string{"If-Match", "If-None-Match"},
		Head: func(r *http.Request, h http.Header) {
			// github.com/googleapis/google-cloud-node/issues/1087 and github.com/GoogleCloudPlatform/gsutil/issues/21 show
			// these for public objects. That private ones get them too is an assumption.
			if h["Cache-Control"] == nil {
				h.Set("Cache-Control", "private, max-age=0")
			}
			h.Set("Expires", time.Now().UTC().Format(http.TimeFormat))
			// cloud.google.com/storage/docs/transcoding
			if h.Get("Content-Encoding") == "gzip" && !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
				h.Del("Content-Encoding")
				h.Del("Content-Length")
			}
		},
	}
}

// Wasabi returns the profile of Wasabi.
func Wasabi() Profile {
	return Profile{
		Name: "Wasabi", Server: "WasabiS3",
		// docs.wasabi.com/docs/rest-api-introduction. The frequency is exaggerated.
		Hiccups:     []Refusal{{Status: http.StatusForbidden, Code: "RequestRateLimitExceeded"}},
		HiccupEvery: 23,
		// Assumptions:
		Redirect: http.StatusTemporaryRedirect, LockNeedsChecksum: true, Knows: s3Parameters(),
	}
}

// Ceph returns the profile of Ceph's gateway.
func Ceph() Profile {
	// RadosMultipartUpload::complete in src/rgw/driver/rados/rgw_sal_rados.cc of github.com/ceph/ceph, commit 0059d5b9
	needsAllParts := func(sizes []int64, uploaded int) bool { return len(sizes) == uploaded }
	return Profile{
		Name: "Ceph", Server: "Ceph Object Gateway", Completes: needsAllParts, Knows: s3Parameters(),
		AnnouncesOldExpiry: true, // until github.com/ceph/ceph/pull/69642
	}
}

// MinIO returns the profile of MinIO, without its admin API. A read of a damaged object gets 503 SlowDownRead there.
func MinIO() Profile {
	knows := s3Parameters()
	knows.Bucket = append(knows.Bucket, "metadata")
	return Profile{Name: "MinIO", Server: "MinIO", RetryAfter: "60", Knows: knows}
}
