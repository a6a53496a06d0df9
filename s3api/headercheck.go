package s3api

import (
	"net/http"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

func notImplementedHeader(name string) error {
	name = strings.ToLower(errs.Clip(name))
	return s3err.New(s3err.NotImplemented, "", s3err.Field{Name: "Header", Value: name}).
		WithAdvice("This server cannot do what " + name + " asks for in this request: send the request without it.")
}

// checkHeaders rejects the headers that the operation can neither honor nor ignore. It also sees the parameters of
// presigned URLs and the fields of forms that stand for headers. It joins headers with several lines into one, as HTTP
// defines and as they are signed, so that no handler uses only the first line.
func (q *request) checkHeaders() error {
	sent := len(q.r.Header)
	for name, values := range q.r.Header {
		if len(values) > 1 {
			values = []string{strings.Join(values, ",")}
			q.r.Header[name] = values
		}
		if unknownCondition(name) && q.mayChange() && q.hdr(name) != "" {
			return notImplementedHeader(name)
		}
		if len(name) < 6 || name[:6] != "X-Amz-" || len(values) == 0 {
			continue
		}
		err := q.checkHeader(name, values[0])
		if err == nil || values[0] == "" && s3err.From(err).Code == s3err.NotImplemented { // an empty one asks for nothing
			continue
		}
		return err
	}
	if len(q.r.Header) < sent { // dropped headers need no permissions
		q.acct.Request.Also, q.acct.Request.GrantsTo = q.alsoAsks(), q.grantsTo()
	}
	if q.mayChange() && !q.op.takesConditions() {
		if err := q.unconditional(); err != nil {
			return err
		}
	}
	if q.asksACL && q.h.cfg.MinIO != nil {
		return q.dropACL()
	}
	return nil
}

// unknownCondition reports whether a header looks like a condition that HTTP does not define.
func unknownCondition(name string) bool {
	switch name {
	case "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since", "If-Range":
		return false
	}
	return strings.HasPrefix(name, "If-") || strings.HasPrefix(name, "X-Goog-If-")
}

// takesConditions reports whether an operation other than a read evaluates HTTP's If-* headers.
func (op *operation) takesConditions() bool {
	switch op.name {
	case "PutObject", "CopyObject", "CompleteMultipartUpload", "DeleteObject":
		return true
	}
	return false
}

// takesAttributes reports whether the headers of an operation describe a new object.
func (op *operation) takesAttributes() bool {
	switch op.name {
	case "PutObject", "CopyObject", "CreateMultipartUpload", opPostObject:
		return true
	}
	return false
}

// stores reports whether an operation stores data or a setting. Reads and deletes do not.
func (op *operation) stores() bool {
	return op.method == http.MethodPut || op.method == http.MethodPost && op.name != "DeleteObjects"
}

func (q *request) logIgnoredHeader(name string) {
	q.h.ignored.headers.log(q.h.cfg.Logger, "header", name, q.op.name)
}

// dropHeader ignores a header that belongs to other operations. It removes it, because a header without an effect must
// not satisfy a condition of a policy.
func (q *request) dropHeader(name string) {
	delete(q.r.Header, name)
	q.logIgnoredHeader(name)
}

// option handles a header that guarantees nothing where it does not apply.
func (q *request) option(name string, applies bool) {
	if !applies {
		q.dropHeader(name)
	}
}

// protection handles a header that asks to protect or share what a request stores. Where it does not apply, it can be
// ignored only if nothing is stored.
func (q *request) protection(name string, applies bool) error {
	if !applies && q.op.stores() {
		return notImplementedHeader(name)
	}
	q.option(name, applies)
	return nil
}

// condition rejects a condition unless the request is the operation that evaluates it.
func (q *request) condition(name, operation string) error {
	if q.op.name != operation {
		return notImplementedHeader(name)
	}
	return nil
}

// checkHeader checks an x-amz-* header, given by its canonical name.
func (q *request) checkHeader(name, value string) error {
	switch name {
	case "X-Amz-Date", "X-Amz-Content-Sha256", "X-Amz-Decoded-Content-Length", "X-Amz-Trailer", "X-Amz-Security-Token",
		"X-Amz-Sdk-Checksum-Algorithm", "X-Amz-Checksum-Algorithm", "X-Amz-Checksum-Type", "X-Amz-Metadata-Directive", "X-Amz-Tagging-Directive",
		"X-Amz-Storage-Class", "X-Amz-Website-Redirect-Location", "X-Amz-Mp-Object-Size", "X-Amz-Bypass-Governance-Retention",
		"X-Amz-Optional-Object-Attributes", "X-Amz-Object-Annotation-Directive", "X-Amz-Object-Attributes", "X-Amz-Max-Parts",
		"X-Amz-Part-Number-Marker", minimumSizeHeader, skipValidationHeader, accountHeader:
		// The operations that have them read them.
	case "X-Amz-User-Agent", "X-Amz-Api-Version", "X-Amz-Cf-Id", "X-Amz-Te", "X-Amz-Mfa", "X-Amz-Bucket-Object-Lock-Token":
		// They have no effect: MFA delete cannot be configured, and object lock needs no token.
	case "X-Amz-Copy-Source-Version-Id", "X-Amz-Access-Point-Alias": // response headers that only look like guarantees
		q.logIgnoredHeader(name)
	case "X-Amz-If-Match-Last-Modified-Time", "X-Amz-If-Match-Size":
		return q.condition(name, "DeleteObject")
	case "X-Amz-Object-If-Match":
		return q.condition(name, "DeleteObjectAnnotation")
	case "X-Amz-Copy-Source", "X-Amz-Copy-Source-Range", "X-Amz-Copy-Source-If-Match", "X-Amz-Copy-Source-If-None-Match",
		"X-Amz-Copy-Source-If-Modified-Since", "X-Amz-Copy-Source-If-Unmodified-Since":
		return q.checkCopyHeader(name, value)
	case "X-Amz-Checksum-Mode":
		return oneOf("x-amz-checksum-mode", strings.ToUpper(value), "The value of x-amz-checksum-mode must be ENABLED.", "ENABLED")
	case "X-Amz-Request-Payer": // without effect: the owner pays for every bucket
		return oneOf("x-amz-request-payer", strings.ToLower(value), "The value of x-amz-request-payer must be requester.", "requester")
	case "X-Amz-Expected-Bucket-Owner", "X-Amz-Source-Expected-Bucket-Owner":
		return q.checkExpectedOwner(value)
	case "X-Amz-Confirm-Remove-Self-Bucket-Access": // without effect: the owner of a bucket can always change its policy
		_, err := flag("x-amz-confirm-remove-self-bucket-access", value)
		return err
	case "X-Amz-Acl":
		if q.op.stores() {
			return q.checkCanned(value)
		}
		q.dropHeader(name)
	case "X-Amz-Grant-Read", "X-Amz-Grant-Write", "X-Amz-Grant-Read-Acp", "X-Amz-Grant-Write-Acp", "X-Amz-Grant-Full-Control":
		q.asksACL = q.asksACL || value != "" && q.op.takesACL()
		return q.protection(name, q.op.takesACL())
	case "X-Amz-Object-Ownership":
		if value != "" && !knownOwnership(value) {
			return badValue("x-amz-object-ownership", value, "Invalid x-amz-object-ownership header: "+errs.Clip(value))
		}
		return q.protection(name, q.op.name == "CreateBucket")
	case "X-Amz-Bucket-Namespace":
		return q.protection(name, value == "global") // there is no other
	case "X-Amz-Bucket-Object-Lock-Enabled":
		enabled, err := flag("x-amz-bucket-object-lock-enabled", value)
		if !enabled {
			return err
		}
		return q.protection(name, q.op.name == "CreateBucket")
	case "X-Amz-Tagging": // policies and rules depend on tags
		if q.op.method != http.MethodPut || q.op.sub != "uploadId" {
			return q.protection(name, q.op.takesAttributes())
		}
		q.dropHeader(name) // a part has none
	case "X-Amz-Object-Lock-Mode", "X-Amz-Object-Lock-Retain-Until-Date":
		return q.protection(name, q.op.takesAttributes())
	case "X-Amz-Object-Lock-Legal-Hold":
		if value != "OFF" {
			return q.protection(name, q.op.takesAttributes())
		}
		q.option(name, q.op.takesAttributes())
	case "X-Amz-Object-Lock-Event-Hold", "X-Amz-Object-Lock-Event-Hold-Duration-Days", "X-Amz-Object-Lock-Event-Hold-Duration-Years":
		return q.protection(name, value == "OFF") // no object has one
	default:
		return q.checkHeaderFamily(name)
	}
	return nil
}

// checkHeaderFamily checks the headers that checkHeader does not know by name.
func (q *request) checkHeaderFamily(name string) error {
	switch {
	case strings.HasPrefix(name, "X-Amz-Meta-"):
	case strings.HasPrefix(name, encryptionHeader), strings.HasPrefix(name, sourceCustomerKeyPrefix):
		return q.unlessDenied(q.encryption(name))
	case strings.HasPrefix(name, "X-Amz-Checksum-"):
		if checksumOfHeader(name) == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
			return s3err.New(s3err.InvalidRequest, "The algorithm type you specified in x-amz-checksum- header is invalid.").
				WithAdvice("Replace " + strings.ToLower(errs.Clip(name)) + " with another checksum, such as x-amz-checksum-crc32.")
		}
		if q.op.name == "CreateMultipartUpload" { // nothing would verify it later
			return notImplementedHeader(name)
		}
	case isUnsafeToIgnore(name):
		return notImplementedHeader(name)
	default:
		q.logIgnoredHeader(name)
	}
	return nil
}

// checkCopyHeader rejects a description of a copy's source in a change that would not follow it.
func (q *request) checkCopyHeader(name, value string) error {
	switch {
	case !q.mayChange():
		q.dropHeader(name)
	case q.op.variant != "copy": // in a presigned URL's query, the source does not make the request a copy
		return badValue(strings.ToLower(name), value, "The header "+strings.ToLower(name)+" has a meaning only for a copy, with x-amz-copy-source as a header.")
	case name == "X-Amz-Copy-Source-Range" && value != "" && q.op.name == "CopyObject":
		return badValue("x-amz-copy-source-range", value, "CopyObject copies entire objects. Use x-amz-copy-source-range with UploadPartCopy.")
	}
	return nil
}

// checkExpectedOwner rejects an expected bucket owner that cannot be an account. S3 identifies accounts by their
// numbers here, and cairn also by their canonical user IDs. Whether the bucket belongs to that account is checked with
// all other permissions, by objects.Request.Owner.
func (q *request) checkExpectedOwner(value string) error {
	if policy.AccountNumber(value) == value || value == q.acct.ID || q.h.cfg.AccountExists != nil && q.h.cfg.AccountExists(value) {
		return nil
	}
	return s3err.New(s3err.InvalidBucketOwnerAWSAccountID, "The value of the expected bucket owner parameter must be an AWS Account ID... ["+errs.Clip(value)+"]")
}
