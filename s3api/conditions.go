package s3api

import (
	"cmp"
	"crypto/tls"
	"math"
	"strconv"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
)

// wants contains what a request's document specifies, as far as conditions of policies can refer to it.
type wants struct {
	retention objects.Retention
	hold      string // ON, OFF or ""
	location  string // of a new bucket
}

// sentTags returns the tags that the request specifies for an object.
func (q *request) sentTags() []*metapb.KV {
	if q.sent != nil || q.tagsBucket() {
		return q.sent
	}
	tags, err := q.tags()
	if err != nil {
		return nil // the request is rejected because of that
	}
	return tags
}

// Condition implements policy.Keys. It returns the condition keys of the request itself.
func (q *request) Condition(name string) []string {
	switch name {
	case "s3:x-amz-content-sha256": // as it was signed: presigned URLs have no header
		return some(q.sha256)
	case "s3:x-amz-copy-source":
		return q.copiedFrom()
	}
	if header, is := strings.CutPrefix(name, "s3:x-amz-"); is {
		return some(q.r.Header.Get("X-Amz-" + header))
	}
	if tag, is := strings.CutPrefix(name, "s3:requestobjecttag/"); is {
		return policy.TagValue(q.sentTags(), objects.TagOf, tag)
	}
	if tag, is := strings.CutPrefix(name, "aws:requesttag/"); is && q.tagsBucket() {
		return policy.TagValue(q.sent, objects.TagOf, tag)
	}
	switch name {
	case "aws:tagkeys":
		if q.tagsBucket() {
			return tagKeys(q.sent)
		}
	case "aws:sourceip":
		return some(q.acct.Request.SourceIP)
	case policy.ClaimsKey:
		return policy.Claims(q.r.Context())
	case "aws:securetransport":
		return []string{strconv.FormatBool(q.r.TLS != nil)}
	case "aws:useragent":
		return some(q.hdr("User-Agent"))
	case "aws:referer":
		return some(q.hdr("Referer"))
	case "aws:currenttime":
		return []string{q.h.cfg.Now().UTC().Format(time.RFC3339)}
	case "aws:epochtime":
		return []string{itoa(q.h.cfg.Now().Unix())}
	case "aws:userid": // at AWS the account's number; released versions had the canonical id, which variables still stand for
		if q.acct.ID == "" {
			return nil
		}
		return []string{q.acct.ID, policy.AccountNumber(q.acct.ID)}
	case "aws:username": // only users have one, because a user and another account can have the same name
		return nil
	case "aws:requestedregion":
		return []string{q.h.cfg.Region}
	case "aws:principaltype":
		if q.acct.ID == "" {
			return []string{"Anonymous"}
		}
		return []string{"Account"}
	case "aws:viaawsservice", "aws:principalisawsservice":
		return []string{"false"}
	case "s3:prefix", "s3:delimiter":
		if v, there := q.param(strings.TrimPrefix(name, "s3:")); there && q.op.keys == keysOfListing {
			return []string{v}
		}
	case "s3:max-keys": // every listing has a limit, even if the request names none
		if v, _ := q.param("max-keys"); v != "" && q.op.keys == keysOfListing {
			return []string{v}
		}
		return []string{itoa(listMax)}
	case "s3:versionid":
		return some(q.acct.Request.VersionID)
	case "s3:locationconstraint":
		return some(q.wants.location)
	case "s3:objectcreationoperation":
		return q.createsObject()
	case "s3:object-lock-mode", "s3:object-lock-legal-hold", "s3:object-lock-retain-until-date", "s3:object-lock-remaining-retention-days":
		return some(q.lockAsked(name))
	case "s3:if-match":
		return some(q.hdr("If-Match"))
	case "s3:if-none-match":
		return some(q.hdr("If-None-Match"))
	case "s3:requestobjecttagkeys":
		return tagKeys(q.sentTags())
	case "s3:tlsversion":
		if q.r.TLS != nil && q.r.TLS.Version != 0 { // unknown if a proxy handled TLS
			return []string{strings.TrimPrefix(tls.VersionName(q.r.TLS.Version), "TLS ")}
		}
	case "s3:authtype", "s3:signatureversion", "s3:signatureage":
		if q.acct.ID != "" {
			return some(q.signature(name))
		}
	}
	return nil
}

// copiedFrom returns the source of a copy as bucket/key. Clients can encode it in several ways, and can begin it with a
// slash.
func (q *request) copiedFrom() []string {
	from, err := parseCopySource(q.hdr("X-Amz-Copy-Source"))
	if err != nil {
		return nil // the request is rejected because of that, or copies nothing
	}
	return []string{from.bucket + "/" + string(from.key)}
}

// createsObject distinguishes requests that create an object from those that only add parts to it. Both need
// s3:PutObject.
func (q *request) createsObject() []string {
	switch q.op.name {
	case "PutObject", "CopyObject", "CompleteMultipartUpload", opPostObject:
		return []string{"true"}
	case "CreateMultipartUpload", "UploadPart", "UploadPartCopy":
		return []string{"false"}
	}
	return nil
}

// continuesUpload reports whether the request writes to a multipart upload that another request has begun.
func (q *request) continuesUpload() bool {
	return q.op.name == "UploadPart" || q.op.name == "UploadPartCopy" || q.op.name == "CompleteMultipartUpload"
}

// lockAsked returns the condition keys about the retention and the legal hold that the request specifies for an object.
func (q *request) lockAsked(name string) string {
	r := q.wants.retention
	if r.Mode == "" {
		r.Mode = q.hdr("X-Amz-Object-Lock-Mode")
		r.Until, _ = parseDate(q.hdr("X-Amz-Object-Lock-Retain-Until-Date")) // an invalid date is rejected elsewhere
	}
	switch {
	case name == "s3:object-lock-mode":
		return r.Mode
	case name == "s3:object-lock-legal-hold":
		return cmp.Or(q.wants.hold, q.hdr("X-Amz-Object-Lock-Legal-Hold"))
	case r.Until.IsZero():
		return ""
	case name == "s3:object-lock-retain-until-date":
		return r.Until.UTC().Format(time.RFC3339)
	}
	return itoa(int64(math.Ceil(r.Until.Sub(q.h.cfg.Now()).Hours() / 24)))
}

func tagKeys(tags []*metapb.KV) (keys []string) {
	for _, t := range tags {
		keys = append(keys, t.Name)
	}
	return keys
}

// tagsBucket reports whether the tags in the request are those of a bucket.
func (q *request) tagsBucket() bool {
	switch q.op.name {
	case "CreateBucket", "TagResource", "UntagResource":
		return true
	}
	return false
}

// signature returns the condition keys about the signature.
func (q *request) signature(name string) string {
	form, presigned := q.op.name == opPostObject, q.hdr("Authorization") == ""
	date, _ := q.param("X-Amz-Date")
	if form {
		presigned, date = true, q.auditInfo.formDate
	}
	if id := q.acct.Identity; id != nil && !id.Linked.IsZero() { // a share link counts as a URL signed at its creation
		presigned, date = true, id.Linked.Format("20060102T150405Z")
	}
	switch name {
	case "s3:authtype":
		switch {
		case form:
			return "POST"
		case presigned:
			return "REST-QUERY-STRING"
		}
		return "REST-HEADER"
	case "s3:signatureversion":
		if q.auditInfo.sigV2 {
			return "AWS"
		}
		return "AWS4-HMAC-SHA256"
	}
	if q.auditInfo.sigV2 && presigned { // it has no date, and must not escape a limit of the age
		return itoa(q.h.cfg.Now().UnixMilli())
	}
	at, err := time.Parse("20060102T150405Z", date)
	if err != nil || !presigned {
		return ""
	}
	return itoa(q.h.cfg.Now().Sub(at).Milliseconds())
}

// some returns a list with v, or an empty one if v is empty.
func some(v string) []string {
	if v == "" {
		return nil
	}
	return []string{v}
}
