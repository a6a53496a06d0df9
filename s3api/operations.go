package s3api

import (
	"net/http"

	"cairn/s3api/minio/minioapi"
	"cairn/s3api/wire/awsjson"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/storage"
)

// scope is the kind of resource that a request's path names.
type scope uint8

const (
	service scope = iota
	bucket
	object
	control // of S3 Control, see control.go
)

func (s scope) String() string {
	switch s {
	case bucket:
		return "BUCKET"
	case object:
		return "OBJECT"
	case control:
		return "ACCOUNT"
	}
	return "SERVICE"
}

// operation is one operation of S3, and how cairn handles it.
type operation struct {
	name string
	// action is AWS's name of the requested action, as in policies. For a specific version, some operations have another
	// action. sourceAction is the action that a copy also requests at its source.
	action, sourceAction string

	method  string
	scope   scope
	sub     string                            // the query parameter that selects it
	variant string                            // distinguishes operations with the same method, scope and parameter, see (*request).variant
	handle  func(*request) (*response, error) // nil: rejected with 501
	open    bool                              // its handler authenticates the request, or needs no authentication

	keys conditionKeys
	body routing.Body // if not set, PUT and POST take an XML document, and other methods nothing
}

// conditionKeys says which condition keys an operation has besides those of its caller and its headers. A parameter
// that an operation ignores must not satisfy a condition.
type conditionKeys uint8

const (
	keysOfListing  conditionKeys = iota + 1 // s3:prefix, s3:delimiter and s3:max-keys
	keysOfDocument                          // from its document or its upload, so it cannot be authorized before the document is read
)

// Operations that are not in S3's model but are part of its protocol.
const (
	opPostObject = "PostObject"
	opPreflight  = "OptionsObject"
	opReplicate  = "Replicate" // any call of another site
	opUnknown    = "Unknown"
	opQuery      = "Query" // any action of IAM or STS
	opJSON       = "JSON"  // any action of KMS and other services with this protocol
	opMinIO      = "MinIO" // any call of MinIO's admin API
)

// operations returns the single table of all 119 operations in S3's model and a few others, in alphabetical order
// within a scope. The operations of settings are in the table of settings. Operations without a handler are rejected by
// name.
func operations() []operation {
	const (
		get, put, post, del, head = http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodHead
	)
	data := routing.Body{Format: routing.Stream, BytesMax: storage.PutBytesMax}
	return append(settingOperations(settings()), []operation{
		{name: "ListBuckets", action: "s3:ListAllMyBuckets", method: get, scope: service, handle: listBuckets, keys: keysOfListing},
		{name: "ListDirectoryBuckets", action: "s3express:ListAllMyDirectoryBuckets", method: get, scope: service, variant: "directory"},
		{name: "WriteGetObjectResponse", action: "s3-object-lambda:WriteGetObjectResponse", method: post, scope: bucket, variant: "lambda"},

		{name: "CreateBucket", action: "s3:CreateBucket", method: put, scope: bucket, handle: createBucket, keys: keysOfDocument},
		{name: "CreateBucketMetadataConfiguration", action: "s3:CreateBucketMetadataTableConfiguration", method: post, scope: bucket, sub: "metadataConfiguration"},
		{name: "CreateBucketMetadataTableConfiguration", action: "s3:CreateBucketMetadataTableConfiguration", method: post, scope: bucket, sub: "metadataTable"},
		{name: "CreateSession", action: "s3express:CreateSession", method: get, scope: bucket, sub: "session"},
		{name: "DeleteBucket", action: "s3:DeleteBucket", method: del, scope: bucket, handle: deleteBucket},
		{name: "DeleteBucketAnalyticsConfiguration", action: "s3:PutAnalyticsConfiguration", method: del, scope: bucket, sub: "analytics", handle: noSuchConfiguration},
		{name: "DeleteBucketIntelligentTieringConfiguration", action: "s3:PutIntelligentTieringConfiguration", method: del, scope: bucket, sub: "intelligent-tiering", handle: deleteBucketTiering},
		{name: "DeleteBucketInventoryConfiguration", action: "s3:PutInventoryConfiguration", method: del, scope: bucket, sub: "inventory", handle: noSuchConfiguration},
		{name: "DeleteBucketLifecycle", action: "s3:PutLifecycleConfiguration", method: del, scope: bucket, sub: "lifecycle", handle: deleteBucketLifecycle},
		{name: "DeleteBucketMetadataConfiguration", action: "s3:DeleteBucketMetadataTableConfiguration", method: del, scope: bucket, sub: "metadataConfiguration"},
		{name: "DeleteBucketMetadataTableConfiguration", action: "s3:DeleteBucketMetadataTableConfiguration", method: del, scope: bucket, sub: "metadataTable"},
		{name: "DeleteBucketMetricsConfiguration", action: "s3:PutMetricsConfiguration", method: del, scope: bucket, sub: "metrics", handle: noSuchConfiguration},
		{name: "DeleteBucketPolicy", action: "s3:DeleteBucketPolicy", method: del, scope: bucket, sub: "policy", handle: deleteBucketPolicy},
		{name: "DeleteBucketReplication", action: "s3:PutReplicationConfiguration", method: del, scope: bucket, sub: "replication", handle: deleteBucketReplication},
		{name: "DeleteObjects", action: "s3:DeleteObject", method: post, scope: bucket, sub: "delete", handle: deleteObjects},
		{name: "GetBucketAbac", action: "s3:GetBucketAbac", method: get, scope: bucket, sub: "abac", handle: getBucketAbac},
		{name: "GetBucketAccelerateConfiguration", action: "s3:GetAccelerateConfiguration", method: get, scope: bucket, sub: "accelerate", handle: fixed("AccelerateConfiguration", "")},
		{name: "GetBucketAcl", action: "s3:GetBucketAcl", method: get, scope: bucket, sub: "acl", handle: getBucketAcl},
		{name: "GetBucketAnalyticsConfiguration", action: "s3:GetAnalyticsConfiguration", method: get, scope: bucket, sub: "analytics", variant: "id", handle: noSuchConfiguration},
		{name: "GetBucketDefaultStorageClass", action: "s3:GetBucketDefaultStorageClass", method: get, scope: bucket, sub: "default-storage-class", handle: getBucketClass},
		{name: "GetBucketIntelligentTieringConfiguration", action: "s3:GetIntelligentTieringConfiguration", method: get, scope: bucket, sub: "intelligent-tiering", variant: "id", handle: getBucketTiering},
		{name: "GetBucketInventoryConfiguration", action: "s3:GetInventoryConfiguration", method: get, scope: bucket, sub: "inventory", variant: "id", handle: noSuchConfiguration},
		{name: "GetBucketLifecycle", action: "s3:GetLifecycleConfiguration", method: get, scope: bucket, sub: "lifecycle", variant: "old", handle: getBucketLifecycle},
		{name: "GetBucketLifecycleConfiguration", action: "s3:GetLifecycleConfiguration", method: get, scope: bucket, sub: "lifecycle", handle: getBucketLifecycle},
		{name: "GetBucketLocation", action: "s3:GetBucketLocation", method: get, scope: bucket, sub: "location", handle: getBucketLocation},
		{name: "GetBucketLogging", action: "s3:GetBucketLogging", method: get, scope: bucket, sub: "logging", handle: getBucketLogging},
		{name: "GetBucketMetadataConfiguration", action: "s3:GetBucketMetadataTableConfiguration", method: get, scope: bucket, sub: "metadataConfiguration"},
		{name: "GetBucketMetadataTableConfiguration", action: "s3:GetBucketMetadataTableConfiguration", method: get, scope: bucket, sub: "metadataTable"},
		{name: "GetBucketMetricsConfiguration", action: "s3:GetMetricsConfiguration", method: get, scope: bucket, sub: "metrics", variant: "id", handle: noSuchConfiguration},
		{name: "GetBucketNotification", action: "s3:GetBucketNotification", method: get, scope: bucket, sub: "notification", variant: "old", handle: getBucketNotification},
		{name: "GetBucketNotificationConfiguration", action: "s3:GetBucketNotification", method: get, scope: bucket, sub: "notification", handle: getBucketNotification},
		{name: "GetBucketPolicy", action: "s3:GetBucketPolicy", method: get, scope: bucket, sub: "policy", handle: getBucketPolicy},
		{name: "GetBucketPolicyStatus", action: "s3:GetBucketPolicyStatus", method: get, scope: bucket, sub: "policyStatus", handle: getBucketPolicyStatus},
		{name: "GetBucketReplication", action: "s3:GetReplicationConfiguration", method: get, scope: bucket, sub: "replication", handle: getBucketReplication},
		{name: "GetBucketRequestPayment", action: "s3:GetBucketRequestPayment", method: get, scope: bucket, sub: "requestPayment", handle: fixed("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>")},
		{name: "GetBucketVersioning", action: "s3:GetBucketVersioning", method: get, scope: bucket, sub: "versioning", handle: getBucketVersioning},
		{name: "GetObjectLockConfiguration", action: "s3:GetBucketObjectLockConfiguration", method: get, scope: bucket, sub: "object-lock", handle: getObjectLockConfiguration},
		{name: "HeadBucket", action: "s3:ListBucket", method: head, scope: bucket, handle: headBucket, keys: keysOfListing},
		{name: "ListBucketAnalyticsConfigurations", action: "s3:GetAnalyticsConfiguration", method: get, scope: bucket, sub: "analytics", handle: fixed("ListBucketAnalyticsConfigurationResult", lastPage)},
		{name: "ListBucketIntelligentTieringConfigurations", action: "s3:GetIntelligentTieringConfiguration", method: get, scope: bucket, sub: "intelligent-tiering", handle: listBucketTiering},
		{name: "ListBucketInventoryConfigurations", action: "s3:GetInventoryConfiguration", method: get, scope: bucket, sub: "inventory", handle: fixed("ListInventoryConfigurationsResult", lastPage)},
		{name: "ListBucketMetricsConfigurations", action: "s3:GetMetricsConfiguration", method: get, scope: bucket, sub: "metrics", handle: fixed("ListMetricsConfigurationsResult", lastPage)},
		{name: "ListMultipartUploads", action: "s3:ListBucketMultipartUploads", method: get, scope: bucket, sub: "uploads", handle: listUploads, keys: keysOfListing},
		{name: "ListObjectVersions", action: "s3:ListBucketVersions", method: get, scope: bucket, sub: "versions", handle: listVersions, keys: keysOfListing},
		{name: "ListObjects", action: "s3:ListBucket", method: get, scope: bucket, handle: listObjectsV1, keys: keysOfListing},
		{name: "ListObjectsV2", action: "s3:ListBucket", method: get, scope: bucket, variant: "2", handle: listObjectsV2, keys: keysOfListing},
		{name: "PutBucketAbac", action: "s3:PutBucketAbac", method: put, scope: bucket, sub: "abac", handle: putBucketAbac},
		{name: "PutBucketAccelerateConfiguration", action: "s3:PutAccelerateConfiguration", method: put, scope: bucket, sub: "accelerate", handle: onlyValue("AccelerateConfiguration", "Status", "Suspended", "Enabled", "")},
		{name: "PutBucketAcl", action: "s3:PutBucketAcl", method: put, scope: bucket, sub: "acl", handle: putBucketAcl},
		{name: "PutBucketAnalyticsConfiguration", action: "s3:PutAnalyticsConfiguration", method: put, scope: bucket, sub: "analytics"},
		{name: "PutBucketDefaultStorageClass", action: "s3:PutBucketDefaultStorageClass", method: put, scope: bucket, sub: "default-storage-class", handle: putBucketClass},
		{name: "PutBucketIntelligentTieringConfiguration", action: "s3:PutIntelligentTieringConfiguration", method: put, scope: bucket, sub: "intelligent-tiering", handle: putBucketTiering},
		{name: "PutBucketInventoryConfiguration", action: "s3:PutInventoryConfiguration", method: put, scope: bucket, sub: "inventory"},
		{name: "PutBucketLifecycle", action: "s3:PutLifecycleConfiguration", method: put, scope: bucket, sub: "lifecycle", variant: "old", handle: putBucketLifecycle},
		{name: "PutBucketLifecycleConfiguration", action: "s3:PutLifecycleConfiguration", method: put, scope: bucket, sub: "lifecycle", handle: putBucketLifecycle},
		{name: "PutBucketLogging", action: "s3:PutBucketLogging", method: put, scope: bucket, sub: "logging", handle: putBucketLogging},
		{name: "PutBucketMetricsConfiguration", action: "s3:PutMetricsConfiguration", method: put, scope: bucket, sub: "metrics"},
		{name: "PutBucketNotification", action: "s3:PutBucketNotification", method: put, scope: bucket, sub: "notification", variant: "old", handle: putBucketNotification},
		{name: "PutBucketNotificationConfiguration", action: "s3:PutBucketNotification", method: put, scope: bucket, sub: "notification", handle: putBucketNotification},
		{name: "PutBucketPolicy", action: "s3:PutBucketPolicy", method: put, scope: bucket, sub: "policy", handle: putBucketPolicy},
		{name: "PutBucketReplication", action: "s3:PutReplicationConfiguration", method: put, scope: bucket, sub: "replication", handle: putBucketReplication},
		{name: "PutBucketRequestPayment", action: "s3:PutBucketRequestPayment", method: put, scope: bucket, sub: "requestPayment", handle: onlyValue("RequestPaymentConfiguration", "Payer", "BucketOwner", "Requester")},
		{name: "PutBucketVersioning", action: "s3:PutBucketVersioning", method: put, scope: bucket, sub: "versioning", handle: putBucketVersioning},
		{name: "PutObjectLockConfiguration", action: "s3:PutBucketObjectLockConfiguration", method: put, scope: bucket, sub: "object-lock", handle: putObjectLockConfiguration},
		{name: "UpdateBucketMetadataAnnotationTableConfiguration", action: "s3:UpdateBucketMetadataAnnotationTableConfiguration", method: put, scope: bucket, sub: "metadataAnnotationTable"},
		{name: "UpdateBucketMetadataInventoryTableConfiguration", action: "s3:UpdateBucketMetadataInventoryTableConfiguration", method: put, scope: bucket, sub: "metadataInventoryTable"},
		{name: "UpdateBucketMetadataJournalTableConfiguration", action: "s3:UpdateBucketMetadataJournalTableConfiguration", method: put, scope: bucket, sub: "metadataJournalTable"},

		{name: "AbortMultipartUpload", action: "s3:AbortMultipartUpload", method: del, scope: object, sub: "uploadId", handle: abortUpload},
		{name: "CompleteMultipartUpload", action: "s3:PutObject", method: post, scope: object, sub: "uploadId", handle: completeUpload, keys: keysOfDocument},
		{name: "CopyObject", action: "s3:PutObject", sourceAction: "s3:GetObject", method: put, scope: object, variant: "copy", handle: copyObject},
		{name: "CreateMultipartUpload", action: "s3:PutObject", method: post, scope: object, sub: "uploads", handle: createUpload},
		{name: "DeleteObject", action: "s3:DeleteObject", method: del, scope: object, handle: deleteObject},
		{name: "DeleteObjectAnnotation", action: "s3:DeleteObjectAnnotation", method: del, scope: object, sub: "annotation", handle: deleteObjectAnnotation},
		{name: "DeleteObjectTagging", action: "s3:DeleteObjectTagging", method: del, scope: object, sub: "tagging", handle: deleteObjectTagging},
		{name: "GetObject", action: "s3:GetObject", method: get, scope: object, handle: getObject},
		{name: "GetObjectAcl", action: "s3:GetObjectAcl", method: get, scope: object, sub: "acl", handle: getObjectAcl},
		{name: "GetObjectAnnotation", action: "s3:GetObjectAnnotation", method: get, scope: object, sub: "annotation", variant: "name", handle: getObjectAnnotation},
		{name: "GetObjectAttributes", action: "s3:GetObjectAttributes", method: get, scope: object, sub: "attributes", handle: getObjectAttributes},
		{name: "GetObjectLegalHold", action: "s3:GetObjectLegalHold", method: get, scope: object, sub: "legal-hold", handle: getObjectLegalHold},
		{name: "GetObjectRetention", action: "s3:GetObjectRetention", method: get, scope: object, sub: "retention", handle: getObjectRetention},
		{name: "GetObjectTagging", action: "s3:GetObjectTagging", method: get, scope: object, sub: "tagging", handle: getObjectTagging},
		{name: "GetObjectTorrent", action: "s3:GetObjectTorrent", method: get, scope: object, sub: "torrent"},
		{name: "GetPart", action: "s3:GetObject", method: get, scope: object, sub: "uploadId", variant: "part", handle: getPart},
		{name: "HeadObject", action: "s3:GetObject", method: head, scope: object, handle: headObject},
		{name: "ListObjectAnnotations", action: "s3:ListObjectAnnotations", method: get, scope: object, sub: "annotation", handle: listObjectAnnotations},
		{name: "ListParts", action: "s3:ListMultipartUploadParts", method: get, scope: object, sub: "uploadId", handle: listParts},
		{name: "PutObject", action: "s3:PutObject", method: put, scope: object, handle: putObject, body: data},
		{name: "PutObjectAcl", action: "s3:PutObjectAcl", method: put, scope: object, sub: "acl", handle: putObjectAcl},
		{name: "PutObjectAnnotation", action: "s3:PutObjectAnnotation", method: put, scope: object, sub: "annotation"},
		{name: "PutObjectLegalHold", action: "s3:PutObjectLegalHold", method: put, scope: object, sub: "legal-hold", handle: putObjectLegalHold, keys: keysOfDocument},
		{name: "PutObjectRetention", action: "s3:PutObjectRetention", method: put, scope: object, sub: "retention", handle: putObjectRetention, keys: keysOfDocument},
		{name: "PutObjectTagging", action: "s3:PutObjectTagging", method: put, scope: object, sub: "tagging", handle: putObjectTagging, keys: keysOfDocument},
		{name: "RenameObject", action: "s3express:CreateSession", method: put, scope: object, sub: "renameObject"},
		{name: "RestoreObject", action: "s3:RestoreObject", method: post, scope: object, sub: "restore", handle: restoreObject},
		{name: "SelectObjectContent", action: "s3:GetObject", method: post, scope: object, sub: "select"},
		{name: "UpdateObjectEncryption", action: "s3:UpdateObjectEncryption", method: put, scope: object, sub: "encryption"},
		{name: "UploadPart", action: "s3:PutObject", method: put, scope: object, sub: "uploadId", handle: uploadPart, body: data},
		{name: "UploadPartCopy", action: "s3:PutObject", sourceAction: "s3:GetObject", method: put, scope: object, sub: "uploadId", variant: "copy", handle: uploadPartCopy},

		// Not in the model: calls of other sites, browser uploads and CORS preflight.
		{name: opReplicate, action: "s3:ReplicateObject", method: post, scope: bucket, sub: "replica", handle: replicate},
		{name: opReplicate, action: "s3:ReplicateObject", method: get, scope: service, sub: "replica", handle: describeSite},
		{name: opReplicate, action: "s3:ReplicateObject", method: post, scope: service, sub: "replica", handle: callStore},
		{name: opPostObject, action: "s3:PutObject", method: post, scope: bucket, variant: "form", handle: postObject, open: true, body: data},
		{name: opPreflight, method: http.MethodOptions, scope: service, handle: preflight, open: true},
		{name: opPreflight, method: http.MethodOptions, scope: bucket, handle: preflight, open: true},
		{name: opPreflight, method: http.MethodOptions, scope: object, handle: preflight, open: true},
	}...)
}

// limits returns the limits of the operation's body.
func (op *operation) limits() routing.Body {
	if op.body.Format != routing.None || op.handle == nil || op.method != http.MethodPut && op.method != http.MethodPost || op.variant == "copy" || op.sub == "uploads" {
		return op.body
	}
	return routing.Body{Format: routing.XML, BytesMax: xmlBodyMax, ItemsMax: xmlElementsMax}
}

// routeKey selects an operation.
type routeKey struct {
	method  string
	scope   scope
	sub     string
	variant string
}

// routes finds operations.
type routes struct {
	ops  map[routeKey]*operation
	subs map[string]bool // query parameters that select operations
	// plain contains the operations of requests without such a parameter or variant. They are the most frequent ones, and
	// are found without a map.
	plain   [4][5]*operation
	unknown *operation
	query   *operation
	json    *operation
	minio   *operation

	siteCalls []siteRoute
}

func newRoutes(ops []operation) routes {
	r := routes{ops: make(map[routeKey]*operation, len(ops)), subs: make(map[string]bool), unknown: &operation{name: opUnknown}, query: &operation{name: opQuery, body: query.Body()}, json: &operation{name: opJSON, body: awsjson.Body()}, minio: &operation{name: opMinIO, body: minioapi.Body()}, siteCalls: siteCalls()}
	for i := range ops {
		op := &ops[i]
		op.body = op.limits()
		r.ops[routeKey{op.method, op.scope, op.sub, op.variant}] = op
		if op.scope == control {
			continue // selected by the path
		}
		if op.sub != "" {
			r.subs[op.sub] = true
		} else if m := methodIndex(op.method); m >= 0 && op.variant == "" {
			r.plain[op.scope][m] = op
		}
	}
	return r
}

func methodIndex(method string) int {
	switch method {
	case http.MethodGet:
		return 0
	case http.MethodPut:
		return 1
	case http.MethodPost:
		return 2
	case http.MethodDelete:
		return 3
	case http.MethodHead:
		return 4
	}
	return -1
}

// find returns the operation, or nil if there is none.
func (r *routes) find(method string, s scope, sub, variant string) *operation {
	if sub == "" && variant == "" {
		if m := methodIndex(method); m >= 0 {
			return r.plain[s][m]
		}
	}
	return r.ops[routeKey{method, s, sub, variant}]
}
