package s3api

import (
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
)

// defaultClass reports whether the request leaves the storage class of the new object to the bucket.
func (q *request) defaultClass() bool {
	return q.hdr("X-Amz-Storage-Class") == ""
}

func getBucketClass(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.document("DefaultStorageClassConfiguration")
	q.out.Raw("DefaultStorageClass", classOf(b.DefaultClass))
	q.out.Close("DefaultStorageClassConfiguration")
	return q.ok(), nil
}

func putBucketClass(q *request) (*response, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	class, err := s3xml.ParseDefaultClass(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	if class == string(storage.Standard) { // the class of a bucket without this setting
		err = q.h.backend.DeleteBucketSetting(q.r.Context(), q.acct, q.bucket, objects.DefaultClassSetting)
	} else {
		err = q.h.backend.PutBucketSetting(q.r.Context(), q.acct, q.bucket, objects.DefaultClassSetting, []byte(class))
	}
	if err != nil {
		return nil, err
	}
	return q.ok(), nil
}
