package s3api

import (
	"net/http"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// S3 Control is the second API of S3, for settings of an account: aws s3control. Its paths begin with its version, and
// its requests name the account in a header. Clients also put the account before the host name, which adds no
// information. cairn supports the public access block of an account, and the tags of buckets as Terraform uses them.

const (
	controlPath   = "/v20180820/"
	accountHeader = "X-Amz-Account-Id"
	bucketARN     = "arn:aws:s3:::"
	tagKeysParam  = "tagKeys" // occurs once for each tag
)

// controlOperations returns the operations of S3 Control. sub is the part of the path between the version and the name
// of a resource.
func controlOperations() []operation {
	const block, tags = "configuration/publicAccessBlock", "tags"
	return []operation{
		{name: "GetAccountPublicAccessBlock", action: "s3:GetAccountPublicAccessBlock", method: http.MethodGet, scope: control, sub: block, handle: getAccountBlock},
		{name: "PutAccountPublicAccessBlock", action: "s3:PutAccountPublicAccessBlock", method: http.MethodPut, scope: control, sub: block, handle: putAccountBlock},
		{name: "DeleteAccountPublicAccessBlock", action: "s3:PutAccountPublicAccessBlock", method: http.MethodDelete, scope: control, sub: block, handle: deleteAccountBlock},
		{name: "ListTagsForResource", action: "s3:ListTagsForResource", method: http.MethodGet, scope: control, sub: tags, handle: listResourceTags},
		{name: "TagResource", action: "s3:TagResource", method: http.MethodPost, scope: control, sub: tags, handle: tagResource},
		{name: "UntagResource", action: "s3:UntagResource", method: http.MethodDelete, scope: control, sub: tags, handle: untagResource},
	}
}

// asksControl reports whether a request is for S3 Control. Without the header, such a path names a bucket.
func (q *request) asksControl() bool {
	return strings.HasPrefix(q.path, controlPath) && q.hdr(accountHeader) != ""
}

func (q *request) parseControl() error {
	q.bucket, q.key = "", ""
	if _, err := q.parseParams(); err != nil {
		return err
	}
	what := unescape(q.path[len(controlPath):], false)
	resource := ""
	if rest, is := strings.CutPrefix(what, "tags/"); is {
		what, resource = "tags", rest
	}
	op := q.h.routes.find(q.r.Method, control, what, "")
	if op == nil {
		q.op = &operation{name: opUnknown, scope: control}
		return s3err.New(s3err.NotImplemented, "Of S3 Control only the public access block of an account and the tags of buckets are implemented.", s3err.Field{Name: "Operation", Value: errs.Clip(what)})
	}
	q.op = op
	if what == "tags" {
		name, is := strings.CutPrefix(resource, bucketARN)
		if !is || name == "" || strings.Contains(name, "/") {
			return s3err.New(s3err.NotImplemented, "Only buckets have tags by S3 Control.", s3err.Field{Name: "ResourceArn", Value: errs.Clip(resource)})
		}
		q.bucket = name
	}
	return nil
}

// ownAccount rejects requests for an account that is not the caller's.
func (q *request) ownAccount() error {
	if asked := q.hdr(accountHeader); asked != policy.AccountNumber(q.acct.ID) {
		return s3err.New(s3err.AccessDenied, "The account "+errs.Clip(asked)+" is not that of the access key, which is "+policy.AccountNumber(q.acct.ID)+".")
	}
	return nil
}

func getAccountBlock(q *request) (*response, error) {
	if err := q.ownAccount(); err != nil {
		return nil, err
	}
	p, err := q.h.backend.AccountPublicAccessBlock(q.r.Context(), q.acct)
	if err != nil {
		return nil, err
	}
	if p == nil {
		return nil, s3err.New(s3err.NoSuchPublicAccessBlockConfiguration, "", s3err.Field{Name: "AccountId", Value: q.hdr(accountHeader)})
	}
	printPublicAccessBlock(q, p)
	return q.ok(), nil
}

func putAccountBlock(q *request) (*response, error) {
	if err := q.ownAccount(); err != nil {
		return nil, err
	}
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	p, err := parsePublicAccessBlock(doc)
	if err != nil {
		return nil, err
	}
	return q.ok(), q.h.backend.PutAccountPublicAccessBlock(q.r.Context(), q.acct, p)
}

func deleteAccountBlock(q *request) (*response, error) {
	if err := q.ownAccount(); err != nil {
		return nil, err
	}
	return q.noContent(q.h.backend.PutAccountPublicAccessBlock(q.r.Context(), q.acct, nil))
}

func listResourceTags(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.document("ListTagsForResourceResult")
	w := &q.out
	w.Open("Tags")
	q.writeTags(b.Tags)
	w.Close("Tags")
	w.Close("ListTagsForResourceResult")
	return q.ok(), nil
}

func tagResource(q *request) (*response, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	sent, err := s3xml.ParseTagResource(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	if q.sent, err = checkTags(sent, bucketTagsMax); err != nil {
		return nil, err
	}
	return q.noContent(q.changeTags(q.sent, nil))
}

func untagResource(q *request) (*response, error) {
	var keys []string
	for _, p := range q.params {
		if p.name == tagKeysParam {
			keys, q.sent = append(keys, strings.Clone(p.value)), append(q.sent, &metapb.KV{Name: p.value})
		}
	}
	return q.noContent(q.changeTags(nil, keys))
}

func (q *request) changeTags(put []*metapb.KV, remove []string) error {
	if len(put)+len(remove) == 0 {
		return nil
	}
	err := q.h.backend.ChangeBucketTags(q.r.Context(), q.acct, q.bucket, put, remove)
	if errs.Is(err, errs.InvalidArgument) {
		return s3err.New(s3err.BadRequest, "Bucket tags cannot be greater than "+itoa(bucketTagsMax))
	}
	return err
}
