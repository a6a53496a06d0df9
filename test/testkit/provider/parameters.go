package provider

import (
	"slices"
	"strings"
)

// Parameters are the names that a query may have, by what its path names. In S3, they also select the operation. "GET:name"
// allows one for a single method.
type Parameters struct{ Service, Bucket, Object []string }

// The parameters that all providers have.
const (
	listings = "list-type prefix delimiter encoding-type max-keys marker continuation-token start-after fetch-owner " +
		"uploads key-marker upload-id-marker max-uploads delete location cors lifecycle "
	uploads  = "uploads uploadId partNumber max-parts part-number-marker "
	versions = "versioning versions version-id-marker "
)

func parameters(service, bucket, object string) *Parameters {
	return &Parameters{strings.Fields(service), strings.Fields(listings + bucket), strings.Fields(uploads + object)}
}

// s3Parameters are from AWS's API reference.
func s3Parameters() *Parameters {
	return parameters("max-buckets continuation-token prefix bucket-region",
		versions+"abac accelerate acl analytics encryption id intelligent-tiering inventory logging metrics notification object-lock "+
			"ownershipControls policy policyStatus publicAccessBlock replication requestPayment tagging website",
		"versionId acl attributes legal-hold restore retention tagging")
}

// backblazeParameters are from memory of backblaze.com/apidocs. Tags can be read, and are always empty.
func backblazeParameters() *Parameters {
	return parameters("", versions+"acl encryption logging object-lock", "versionId acl legal-hold retention GET:tagging")
}

// cloudflareParameters are from developers.cloudflare.com/r2/api/s3/api and /extensions. That some settings can be read, and are
// always empty, is from memory of its release notes.
func cloudflareParameters() *Parameters {
	return parameters("prefix start-after continuation-token max-keys", "GET:encryption GET:versioning GET:acl GET:object-lock", "")
}

// googleParameters are an assumption: those of S3, and its own for generations.
func googleParameters() *Parameters {
	knows := s3Parameters()
	knows.Bucket, knows.Object = append(knows.Bucket, "generation-marker"), append(knows.Object, "generation")
	return knows
}

// unknown returns a parameter of a request that is not among them, or "". p may be nil, and then has all.
func (p *Parameters) unknown(q *request) string {
	if p == nil {
		return ""
	}
	known := p.Object
	if q.bucket == "" {
		known = p.Service
	} else if q.key == "" {
		known = p.Bucket
	}
	for name := range q.query {
		common := name == "x-id" || strings.HasPrefix(name, "X-Amz-") || strings.HasPrefix(name, "response-") // of SDKs and presigned URLs
		if !common && !slices.Contains(known, name) && !slices.Contains(known, q.Method+":"+name) {
			return name
		}
	}
	return ""
}
