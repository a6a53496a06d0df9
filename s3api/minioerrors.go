package s3api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// hasMinIOErrors reports whether a request gets MinIO's refusals, to which programs react. cairn's own requests, such as
// the console's, expect AWS's in every mode. server/testdata/minio-refusals.tsv records what MinIO returns.
func (q *request) hasMinIOErrors() bool { return q.h.cfg.MinIO != nil && !IsSignedHere(q.r.Context()) }

// minioError describes a refusal for which MinIO has another code or status than AWS.
type minioError struct {
	aws        s3err.Code
	operations string      // separated by spaces; "": all
	reason     errs.Reason // where a code has several; 0: all
	minio      s3err.Code
	status     int // 0: that of the code
}

func minioErrors() []minioError {
	const uploads = "PutObject CopyObject CreateMultipartUpload"
	return []minioError{
		{s3err.InvalidToken, "", 0, s3err.InvalidTokenId, 0},
		{s3err.InvalidBucketName, "CreateBucket", errs.ReservedName, s3err.AllAccessDisabled, 0},
		{s3err.AccessControlListNotSupported, "", 0, s3err.NotImplemented, 0},
		{s3err.BadDigest, "", errs.ChecksumMismatch, s3err.XAmzContentChecksumMismatch, 0},
		{s3err.InvalidRequest, "", errs.BadChecksumHeader, s3err.InvalidArgument, 0},
		{s3err.InvalidArgument, uploads, errs.BadTaggingHeader, s3err.InvalidTag, 0},
		{s3err.InvalidTag, "PutBucketTagging", 0, s3err.MalformedXML, 0},
		{s3err.MalformedXML, "PutBucketVersioning", errs.BadVersioningStatus, s3err.IllegalVersioningConfigurationException, 0},
		{s3err.InvalidRequest, "PutBucketLifecycleConfiguration", errs.NoLifecycleRules, s3err.InvalidArgument, 0},
		{s3err.MalformedXML, "PutBucketLifecycleConfiguration", errs.UnknownTransition, s3err.InvalidStorageClass, 0},
		{s3err.AccessDenied, "", errs.VersionLocked, s3err.InvalidRequest, 0},
		{s3err.InvalidBucketState, "PutBucketVersioning", 0, s3err.InvalidBucketState, http.StatusBadRequest},
		{s3err.NoSuchObjectLockConfiguration, "", 0, s3err.NoSuchObjectLockConfiguration, http.StatusBadRequest},
		{s3err.InvalidArgument, "PutObjectRetention", errs.RetentionInPast, s3err.MalformedXML, 0},
		{s3err.InvalidArgument, uploads, errs.IncompleteRetention, s3err.InvalidRequest, 0},
	}
}

// asAtMinIO returns a refusal and its status as MinIO would, with cairn's message.
func (q *request) asAtMinIO(e *s3err.Error) (_ *s3err.Error, status int) {
	version, _ := q.param("versionId")
	switch {
	case e.Code == s3err.NoSuchBucket && !q.mayKnowBucketIsMissing():
		return s3err.New(s3err.AccessDenied, ""), http.StatusForbidden
	case e.Code == s3err.InvalidArgument && (q.op.name == "GetObject" || q.op.name == "HeadObject") &&
		e.Reason == errs.BadVersionID && len(version) == 36 && strings.Count(version, "-") == 4: // MinIO's IDs are UUIDs
		return s3err.New(s3err.NoSuchVersion, ""), http.StatusNotFound
	}
	for _, m := range minioErrors() {
		if m.aws == e.Code && (m.operations == "" || slices.Contains(strings.Fields(m.operations), q.op.name)) &&
			(m.reason == 0 || m.reason == e.Reason) {
			return e.WithCode(m.minio), cmp.Or(m.status, m.minio.Status())
		}
	}
	return e, e.Code.Status()
}

// mayKnowBucketIsMissing reports whether the caller's own policies would allow the request in a bucket of its account.
// MinIO checks that before it looks for the bucket.
func (q *request) mayKnowBucketIsMissing() bool {
	undecided := q.op.open || q.op.scope == control || q.op.keys == keysOfDocument // their action and key do not decide alone
	return undecided || q.acct.MayInOwnBucket(q.bucket, q.key)
}
