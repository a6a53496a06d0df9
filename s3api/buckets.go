package s3api

import (
	"cmp"
	"encoding/base64"
	"errors"
	"net/http"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

const bucketsMax = 10000 // S3: of one ListBuckets page

func listBuckets(q *request) (*response, error) {
	maxBuckets := bucketsMax
	if v, _ := q.param("max-buckets"); v != "" {
		var err error
		if maxBuckets, err = between("max-buckets", v, "Argument max-buckets", 1, bucketsMax); err != nil {
			return nil, err
		}
	}
	prefix, _ := q.param("prefix")
	region, _ := q.param("bucket-region")
	token, _ := q.param("continuation-token")
	after := ""
	if token != "" {
		var err error
		if after, err = decodeToken(token); err != nil {
			return nil, err
		}
	}
	if err := q.reservePage(int64(maxBuckets) * bucketEntryBytes); err != nil {
		return nil, err
	}
	q.document("ListAllMyBucketsResult")
	w := &q.out
	q.owner("Owner", q.acct.ID)
	w.Open("Buckets")
	listed, more := 0, true
	for more && listed < maxBuckets { // in steps, because a decoded bucket is much larger than its entry
		var got []objects.Bucket
		var err error
		if got, more, err = q.h.backend.ListBuckets(q.r.Context(), q.acct, prefix, after, min(maxBuckets-listed, listMax)); err != nil {
			return nil, err
		}
		for _, b := range got {
			after = b.Name
			if region == "" || region == q.h.regionOf(b) {
				q.bucketEntry(b)
				listed++
			}
		}
		more = more && len(got) > 0
	}
	if listed == 0 && region != "" && region != q.h.regionFor(region) && !looksLikeRegion(region) {
		return nil, badValue("bucket-region", region, "Argument value "+errs.Clip(region)+" is not a valid AWS Region")
	}
	w.Close("Buckets")
	if more {
		w.Raw("ContinuationToken", encodeToken(after))
	}
	if prefix != "" {
		w.Text("Prefix", prefix)
	}
	w.Close("ListAllMyBucketsResult")
	return q.ok(), nil
}

func (q *request) bucketEntry(b objects.Bucket) {
	w := &q.out
	w.Open("Bucket")
	w.Raw("Name", b.Name)
	w.Time("CreationDate", b.Created)
	w.Raw("BucketRegion", q.h.regionOf(b))
	w.Raw("BucketArn", bucketARN+b.Name)
	w.Close("Bucket")
}

func (h *handler) regionOf(b objects.Bucket) string {
	if b.Region == "" {
		return h.cfg.Region
	}
	return b.Region
}

// owner writes the owner of a bucket or object.
func (q *request) owner(tag, id string) {
	q.out.Open(tag)
	q.account(id)
	q.out.Close(tag)
}

// account writes the ID and name of an account. Only callers with an account can see the names of others.
func (q *request) account(id string) {
	q.out.Text("ID", id)
	switch {
	case id == q.acct.ID:
		q.out.Text("DisplayName", q.acct.DisplayName)
	case q.acct.ID != "" && q.h.cfg.AccountName != nil:
		if name := q.h.cfg.AccountName(id); name != "" {
			q.out.Text("DisplayName", name)
		}
	}
}

// Tokens are versioned, so that a later version can read those of this one.
const tokenVersion = 1

// encodeToken returns a continuation token for a listing that continues after this name.
func encodeToken(after string) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{tokenVersion}, after...))
}

func decodeToken(token string) (after string, err error) {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) < 1 || b[0] != tokenVersion {
		return "", badValue("continuation-token", token, "The continuation token provided is incorrect")
	}
	return string(b[1:]), nil
}

func createBucket(q *request) (*response, error) {
	if q.h.isReservedBucket(q.bucket) {
		name := s3err.Field{Name: "BucketName", Value: q.bucket}
		return nil, s3err.New(s3err.InvalidBucketName, "The bucket name is reserved.", name).Because(errs.ReservedName)
	}
	tags, err := q.newBucket()
	if err != nil {
		return nil, err
	}
	opt := objects.BucketOptions{
		Tags: tags, Region: q.h.cfg.Region, ObjectLock: strings.EqualFold(q.hdr("X-Amz-Bucket-Object-Lock-Enabled"), "true"),
		Ownership: cmp.Or(q.hdr("X-Amz-Object-Ownership"), q.h.cfg.ObjectOwnership), Encrypted: q.h.cfg.EncryptBuckets,
	}
	if opt.ACL, err = q.aclAsked(); err != nil {
		return nil, err
	}
	err = q.h.backend.CreateBucket(q.r.Context(), q.acct, q.bucket, opt)
	// In us-east-1, S3 returns success if the owner repeats the request, as it always has. A client that names another
	// region expects the conflict, and so does one of MinIO.
	legacy := q.h.cfg.Region == DefaultRegion && cmp.Or(q.wants.location, DefaultRegion) == DefaultRegion && !q.hasMinIOErrors()
	if legacy && errs.Is(err, errs.BucketAlreadyOwned) {
		b, headErr := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
		switch {
		case errs.Is(headErr, errs.AccessDenied): // a user who cannot create the bucket gets no success
		case headErr != nil || b.Lock.Enabled || !opt.ObjectLock:
			err = headErr
		}
	}
	if err != nil {
		return nil, err
	}
	q.set("Location", "/"+q.bucket)
	q.set("x-amz-bucket-arn", bucketARN+q.bucket)
	return q.ok(), nil
}

// newBucket reads the document of CreateBucket, if there is one, and returns the tags of the new bucket.
func (q *request) newBucket() ([]*metapb.KV, error) {
	doc, err := q.readXML()
	if err != nil || len(strings.TrimSpace(string(doc))) == 0 {
		return nil, err
	}
	location, sent, err := s3xml.ParseCreateBucket(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	q.wants.location = location
	if err := q.h.checkLocation(location); err != nil || len(sent) == 0 {
		return nil, err
	}
	tags, err := checkTags(sent, bucketTagsMax)
	q.sent = tags
	q.acct.Request.Also = append(q.acct.Request.Also, "s3:TagResource")
	return tags, err
}

// xmlError converts an error of package s3xml to an S3 error.
func xmlError(err error) error {
	if unsupported, ok := errors.AsType[*s3xml.Unsupported](err); ok {
		return s3err.New(s3err.NotImplemented, "The element "+unsupported.Element+" implies functionality that is not implemented.", s3err.Field{Name: "Element", Value: unsupported.Element})
	}
	return malformedDocument(s3err.MalformedXML, err)
}

// malformedDocument returns the response to an error of package s3xml, with the limit if the document exceeds one.
func malformedDocument(code s3err.Code, err error) error {
	e := &s3err.Error{Code: code, Detail: err.Error(), Err: err}
	if syntax, ok := errors.AsType[*s3xml.SyntaxError](err); ok && syntax.Limit > 0 {
		return e.WithLimit(int64(syntax.Limit), syntax.Unit)
	}
	if syntax, ok := errors.AsType[*s3xml.SyntaxError](err); ok && syntax.Unknown != "" {
		return e.WithAdvice("This server does not know the element " + errs.Clip(syntax.Unknown) + " in this place or form: correct or remove it.")
	}
	if many, ok := errors.AsType[*s3xml.TooMany](err); ok {
		return e.WithLimit(int64(many.Max), "rules")
	}
	return e
}

func headBucket(q *request) (*response, error) {
	q.acct.Request.OnlyLocates = true
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.set("x-amz-bucket-region", q.h.regionOf(b))
	q.set("x-amz-bucket-arn", bucketARN+q.bucket)
	return q.ok(), nil
}

func deleteBucket(q *request) (*response, error) {
	if force, err := q.isForceDelete(); err != nil {
		return nil, err
	} else if force {
		return q.noContent(q.forceDeleteBucket())
	}
	if err := q.h.backend.DeleteBucket(q.r.Context(), q.acct, q.bucket); err != nil {
		return nil, err
	}
	return q.withStatus(http.StatusNoContent), nil
}

func getBucketLocation(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.document("LocationConstraint")
	if r := q.h.regionOf(b); r != DefaultRegion { // S3 writes an empty element for that one
		q.out.B = s3xml.AppendEscaped(q.out.B, r)
	}
	q.out.Close("LocationConstraint")
	return q.ok(), nil
}
