package admin

import "cairn/s3api/wire/routing"

// Operations for the share links to a bucket, whoever has created them.
var (
	CountLinks = Endpoint[string, BucketLinks]{
		pattern: "GET /v1/bucket/links", action: "cairn:GetShareLinks", resource: routing.Bucket, errors: userErrors, request: bucketParam,
		doc: "Counts the share links to a bucket, for `cairn bucket show`.",
	}
	RevokeLinks = Endpoint[string, BucketLinks]{
		pattern: "DELETE /v1/bucket/links", action: "cairn:RevokeShareLinks", resource: routing.Bucket, errors: userErrors, request: bucketParam,
		doc: "Ends all share links to a bucket and counts them, for `cairn bucket private`.",
	}
)

// BucketLinks counts the share links to a bucket.
type BucketLinks struct {
	Links     int `json:"links"`
	Suspended int `json:"suspended"` // those of them that do not work because of their creator, but may work again
	// OtherSite is the secondary of this store, or its primary. It has its own links, which are neither counted nor ended.
	OtherSite string `json:"other_site,omitempty"`
}
