package audit

import (
	"crypto/tls"
	"strconv"
	"strings"
	"time"

	"cairn/s3api"
)

// appendAccess appends the lines of a request in the format of S3 server access logs and returns their number: one, and
// one for each of its Keys.
func appendAccess(b []byte, c *s3api.Call) ([]byte, int64) {
	b = appendHead(b, c.Owner, c.Bucket, c, accessName(c))
	b = appendKey(b, c.Key)
	b = appendURI(b, c)
	b = appendNumber(b, int64(c.Status), true)
	b = word(b, c.ErrorCode)
	b = appendNumber(b, c.BytesOut, c.BytesOut > 0)
	b = appendNumber(b, c.ObjectSize, c.ObjectSize >= 0 && c.Key != "")
	b = appendNumber(b, c.Took.Milliseconds(), true)
	b = appendNumber(b, c.Turned.Milliseconds(), c.Turned > 0)
	b = appendTail(b, c, c.VersionID)
	for i := range c.Keys {
		d := &c.Keys[i]
		name, status := "BATCH.DELETE.OBJECT", int64(204)
		if d.Written {
			name, status = "BATCH.PUT.OBJECT", 200
		}
		b = appendHead(b, c.Owner, c.Bucket, c, name)
		b = appendKey(b, d.Key)
		b = append(b, "- "...)
		if d.ErrorCode != "" {
			status = s3api.StatusOf(d.ErrorCode)
		}
		b = appendNumber(b, status, true)
		b = word(b, d.ErrorCode)
		b = append(b, "- - - - "...)
		b = appendTail(b, c, d.VersionID)
	}
	return b, int64(1 + len(c.Keys))
}

// appendCopySource appends the line that a copy adds to the log of its source bucket.
func appendCopySource(b []byte, c *s3api.Call) []byte {
	name := "REST.COPY.OBJECT_GET"
	if c.Operation == "UploadPartCopy" {
		name = "REST.COPY.PART_GET"
	}
	b = appendHead(b, c.SourceOwner, c.SourceBucket, c, name)
	b = appendKey(b, c.SourceKey)
	b = appendURI(b, c)
	b = appendNumber(b, int64(c.Status), true)
	b = word(b, c.ErrorCode)
	b = append(b, "- - "...)
	b = appendNumber(b, c.Took.Milliseconds(), true)
	b = append(b, "- "...)
	return appendTail(b, c, c.SourceVersion)
}

// appendHead appends the fields up to the operation.
func appendHead(b []byte, owner, bucket string, c *s3api.Call, operation string) []byte {
	b = word(b, owner)
	b = word(b, bucket)
	b = c.Received.UTC().AppendFormat(b, "[02/Jan/2006:15:04:05 +0000] ")
	b = word(b, c.SourceIP)
	b = word(b, requester(c))
	b = word(b, c.ID)
	return word(b, operation)
}

func requester(c *s3api.Call) string {
	if id := c.Account.Identity; id != nil && id.ARN != "" && (!id.Root || id.Session != nil) {
		return id.ARN
	}
	return c.Account.ID
}

// appendKey appends a key, URL-encoded, so that it adds no space, quote or line break to the line.
func appendKey(b []byte, key string) []byte {
	if key == "" {
		return append(b, "- "...)
	}
	const digits = "0123456789ABCDEF"
	for i := range len(key) {
		if c := key[i]; 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-_.~/", c) >= 0 {
			b = append(b, c)
		} else {
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return append(b, ' ')
}

func appendURI(b []byte, c *s3api.Call) []byte {
	b = append(append(append(b, '"'), c.Method...), ' ')
	from := len(b)
	b = c.AppendURI(b)
	b = clean(b, from)
	return append(append(append(b, ' '), c.Proto...), `" `...)
}

// appendTail appends the fields that start with the referer.
func appendTail(b []byte, c *s3api.Call, version string) []byte {
	b = quoted(b, c.Referer)
	b = quoted(b, c.UserAgent)
	b = word(b, version)
	b = word(b, c.HostID)
	signature, auth := "SigV4", ""
	switch c.Auth {
	case s3api.ByHeader:
		auth = "AuthHeader"
	case s3api.ByQuery:
		auth = "QueryString"
	case s3api.ByForm:
		auth = "HtmlForm"
	default:
		signature = ""
	}
	if c.SigV2 {
		signature = "SigV2"
	}
	b = word(b, signature)
	if !hasDetails(c.TLS) {
		b = append(b, "- "...)
	} else {
		b = word(b, tls.CipherSuiteName(c.TLS.CipherSuite))
	}
	b = word(b, auth)
	b = word(b, c.Host)
	if !hasDetails(c.TLS) {
		b = append(b, "- "...)
	} else {
		b = word(b, tlsVersion(c.TLS.Version))
	}
	return append(b, "- - -\n"...) // no access points; no information whether an ACL was needed; clients have no region
}

func appendNumber(b []byte, n int64, known bool) []byte {
	if !known {
		return append(b, "- "...)
	}
	return append(strconv.AppendInt(b, n, 10), ' ')
}

// word appends a field without quotes, or "-" if it is empty.
func word(b []byte, s string) []byte {
	if s == "" {
		return append(b, "- "...)
	}
	from := len(b)
	b = clean(append(b, s[:min(len(s), textMax)]...), from)
	for i := from; i < len(b); i++ {
		if b[i] == ' ' {
			b[i] = '+'
		}
	}
	return append(b, ' ')
}

// quoted appends a field in quotes.
func quoted(b []byte, s string) []byte {
	if s == "" {
		return append(b, `"-" `...)
	}
	b = append(b, '"')
	from := len(b)
	return append(clean(append(b, s[:min(len(s), textMax)]...), from), `" `...)
}

// clean replaces characters that would end the field or the line in everything that was appended after from.
func clean(b []byte, from int) []byte {
	for i := from; i < len(b); i++ {
		switch c := b[i]; {
		case c < ' ' || c >= 0x7f:
			b[i] = '?'
		case c == '"':
			b[i] = '\''
		}
	}
	return b
}

// accessName returns the operation's name in access logs, such as REST.GET.OBJECT.
func accessName(c *s3api.Call) string {
	switch c.Operation {
	case "WebsiteGet":
		return "WEBSITE.GET.OBJECT"
	case "WebsiteHead":
		return "WEBSITE.HEAD.OBJECT"
	case "GetObject", "PutObject", "DeleteObject", "HeadObject":
		return "REST." + c.Method + ".OBJECT"
	case "CopyObject":
		return "REST.COPY.OBJECT"
	case "UploadPartCopy":
		return "REST.COPY.PART"
	case "DeleteObjects":
		return "REST.POST.MULTI_OBJECT_DELETE"
	case "PostObject":
		return "REST.POST.OBJECT"
	case "ListObjects", "ListObjectsV2", "CreateBucket", "DeleteBucket", "HeadBucket":
		return "REST." + c.Method + ".BUCKET"
	case "ListObjectVersions":
		return "REST.GET.BUCKETVERSIONS"
	case "CreateMultipartUpload", "ListMultipartUploads":
		return "REST." + c.Method + ".UPLOADS"
	case "CompleteMultipartUpload", "AbortMultipartUpload", "ListParts":
		return "REST." + c.Method + ".UPLOAD"
	case "UploadPart", "GetPart":
		return "REST." + c.Method + ".PART"
	}
	return "REST." + c.Method + "." + resourceName(c.Operation)
}

// resourceName returns the name that access logs use for the part of a bucket or object that an operation is about.
func resourceName(operation string) string {
	for _, verb := range []string{"Get", "Put", "Delete", "List", "Restore", "Options"} {
		operation = strings.TrimPrefix(operation, verb)
	}
	switch operation {
	case "BucketAcl", "ObjectAcl":
		return "ACL"
	case "BucketLogging":
		return "LOGGING_STATUS"
	case "BucketPolicyStatus":
		return "POLICY_STATUS"
	case "BucketLifecycleConfiguration", "BucketLifecycle":
		return "LIFECYCLE"
	case "BucketNotificationConfiguration", "BucketNotification":
		return "NOTIFICATION"
	case "BucketRequestPayment":
		return "REQUEST_PAYMENT"
	case "BucketTagging":
		return "TAGGING"
	case "BucketPolicy":
		return "BUCKETPOLICY"
	case "ObjectTagging":
		return "OBJECT_TAGGING"
	case "ObjectLockConfiguration":
		return "OBJECT_LOCK_CONFIGURATION"
	case "Object":
		return "OBJECT"
	}
	return strings.ToUpper(strings.TrimPrefix(operation, "Bucket"))
}

// Expired is a version that a lifecycle rule has removed or replaced with a delete marker.
type Expired struct {
	Owner, Bucket, Logging, Key, VersionID string
	Marker                                 bool
}

// appendExpired appends the line of a version that a lifecycle rule removed.
func appendExpired(b []byte, e *Expired, now time.Time) []byte {
	b = word(b, e.Owner)
	b = word(b, e.Bucket)
	b = now.UTC().AppendFormat(b, "[02/Jan/2006:15:04:05 +0000] ")
	name := "S3.EXPIRE.OBJECT"
	if e.Marker {
		name = "S3.CREATE.DELETEMARKER"
	}
	b = append(append(append(b, "- AmazonS3 - "...), name...), ' ')
	b = appendKey(b, e.Key)
	b = append(b, `"-" - - - - - - "-" "-" `...)
	b = word(b, e.VersionID)
	return append(b, "- - - - - - - - -\n"...)
}
