package s3api

import (
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
)

// Attribute-based access control (ABAC): whether the tags of a bucket are used for authorization.

func getBucketAbac(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	status := "Disabled"
	if b.TagsCount {
		status = "Enabled"
	}
	q.document("AbacStatus")
	q.out.Raw("Status", status)
	q.out.Close("AbacStatus")
	return q.ok(), nil
}

func putBucketAbac(q *request) (*response, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	enabled, err := s3xml.ParseAbacStatus(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	if enabled {
		err = q.h.backend.PutBucketSetting(q.r.Context(), q.acct, q.bucket, objects.TagsCountSetting, []byte("Enabled"))
	} else {
		err = q.h.backend.DeleteBucketSetting(q.r.Context(), q.acct, q.bucket, objects.TagsCountSetting)
	}
	if err != nil {
		return nil, err
	}
	return q.ok(), nil
}

// storeBucketTags replaces a bucket's tags. If they are used for authorization, it rejects the change, because then
// each tag must be authorized separately.
func storeBucketTags(q *request, tags []*metapb.KV, _ bool) error {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return err
	}
	if b.TagsCount {
		return s3err.New(s3err.InvalidRequest, "The bucket's tags count for who may use it: change them with TagResource and UntagResource of S3 Control.")
	}
	return q.h.backend.PutBucketTags(q.r.Context(), q.acct, q.bucket, tags)
}
