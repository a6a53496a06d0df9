package s3api

import (
	"encoding/json"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// AccessLog is the destination of a bucket's access logs, as objects.LoggingSetting stores it.
type AccessLog struct {
	Bucket string          `json:"bucket"`
	Prefix string          `json:"prefix,omitempty"`
	Format s3xml.LogFormat `json:"format,omitempty"`
}

// logPrefixMax leaves space in a key for the part that follows the prefix.
const logPrefixMax = 800

// ParseAccessLog reads the stored setting; ok is false if it cannot be read.
func ParseAccessLog(kept string) (l AccessLog, ok bool) {
	return l, json.Unmarshal([]byte(kept), &l) == nil && l.Bucket != ""
}

func getBucketLogging(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.document("BucketLoggingStatus")
	if l, ok := ParseAccessLog(b.Logging); ok {
		q.out.Logging(&s3xml.Logging{Bucket: l.Bucket, Prefix: l.Prefix, Format: l.Format})
	}
	q.out.Close("BucketLoggingStatus")
	return q.ok(), nil
}

func putBucketLogging(q *request) (*response, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	l, err := s3xml.ParseLogging(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	if b.Owner != q.acct.ID { // as at S3, regardless of policies
		return nil, s3err.New(s3err.AccessDenied, "Only the owner of a bucket may set where its access logs go.")
	}
	if l == nil {
		return q.ok(), q.h.backend.DeleteBucketSetting(q.r.Context(), q.acct, q.bucket, objects.LoggingSetting)
	}
	if err := q.logTarget(&b, l); err != nil {
		return nil, err
	}
	kept, err := json.Marshal(AccessLog{Bucket: l.Bucket, Prefix: l.Prefix, Format: l.Format})
	if err != nil {
		return nil, err
	}
	return q.ok(), q.h.backend.PutBucketSetting(q.r.Context(), q.acct, q.bucket, objects.LoggingSetting, kept)
}

// logTarget rejects destinations that could not be written to, and settings that cairn does not support.
func (q *request) logTarget(b *objects.Bucket, l *s3xml.Logging) error {
	if err := checkKey(l.Prefix); err != nil || len(l.Prefix) > logPrefixMax {
		return badValue("TargetPrefix", l.Prefix, "A prefix of access logs has at most "+itoa(logPrefixMax)+" bytes of UTF-8.")
	}
	for _, g := range l.Grants {
		if g.ID != b.Owner { // the owner has full control there anyway
			return s3err.New(s3err.NotImplemented, "TargetGrants for others than the bucket's owner are not implemented: let them read the logs by the policy of "+errs.Clip(l.Bucket)+".", s3err.Field{Name: "Element", Value: "TargetGrants"})
		}
	}
	bad := func(message string) error {
		return s3err.New(s3err.InvalidTargetBucketForLogging, message, s3err.Field{Name: "TargetBucket", Value: errs.Clip(l.Bucket)})
	}
	if !validBucketName(l.Bucket) {
		return bad("The target bucket for logging does not exist")
	}
	err := q.h.backend.LogTarget(q.r.Context(), *b, l.Bucket)
	switch errs.KindOf(err) {
	case errs.NoSuchBucket:
		return bad("The target bucket for logging does not exist")
	case errs.InvalidArgument:
		return bad(s3err.From(err).Text())
	}
	return err
}
