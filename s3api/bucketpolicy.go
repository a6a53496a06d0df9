package s3api

import (
	"errors"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
)

func putBucketPolicy(q *request) (*response, error) {
	doc, err := q.readXML() // it reads any kind of document
	if err != nil {
		return nil, err
	}
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	var unknown error // why it is unknown whether a principal exists
	ids := map[string]string{}
	p, err := policy.Parse(doc, policy.Bucket{Name: q.bucket, Principal: func(name string) bool {
		id, there, err := q.principal(&b, name)
		if err != nil {
			unknown = err
		}
		if id != "" {
			ids[name] = id
		}
		return there
	}})
	if err == nil {
		err = p.Unsupported()
	}
	var bad *policy.Error
	switch {
	case unknown != nil:
		return nil, unknown
	case errors.As(err, &bad):
		return nil, s3err.New(s3err.MalformedPolicy, bad.Message)
	case err != nil:
		return nil, err
	case p.Public() && b.Forbids().BlockPublicPolicy:
		return nil, s3err.New(s3err.AccessDenied, "The policy is public, and the public access block of the bucket or of its owner's account forbids that.")
	}
	kept, err := objects.KeptPolicy(doc, ids)
	if err != nil {
		return nil, err
	}
	return q.noContent(q.h.backend.PutBucketSetting(q.r.Context(), q.acct, q.bucket, objects.PolicySetting, kept))
}

// principal finds the principal that the policy of a bucket names. For users and roles, it returns the unique ID.
func (q *request) principal(b *objects.Bucket, name string) (id string, there bool, err error) {
	cfg := &q.h.cfg
	switch {
	case policy.IsAccount(name, b.Owner), policy.IsAccount(name, q.acct.ID), cfg.AccountExists != nil && cfg.AccountExists(name):
		return "", true, nil
	case cfg.Principal == nil:
		return "", false, nil
	}
	return cfg.Principal(q.r.Context(), name)
}

func getBucketPolicy(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	doc, there := b.Settings[objects.PolicySetting]
	if !there {
		return nil, s3err.New(s3err.NoSuchBucketPolicy, "", s3err.Field{Name: "BucketName", Value: q.bucket})
	}
	text, ids := objects.PolicyParts(doc)
	if len(ids) > 0 && q.h.cfg.PolicyNow != nil {
		if text, err = q.h.cfg.PolicyNow(q.r.Context(), text, ids); err != nil {
			return nil, err
		}
	}
	q.resp.xml, q.resp.json = true, true
	q.out.B = append(q.out.B[:0], text...)
	return q.ok(), nil
}

func getBucketPolicyStatus(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	if b.Policy == nil {
		return nil, s3err.New(s3err.NoSuchBucketPolicy, "", s3err.Field{Name: "BucketName", Value: q.bucket})
	}
	q.document("PolicyStatus")
	q.out.Bool("IsPublic", b.Policy.Public() || b.PublicByACL())
	q.out.Close("PolicyStatus")
	return q.ok(), nil
}

func deleteBucketPolicy(q *request) (*response, error) {
	return q.noContent(q.h.backend.DeleteBucketSetting(q.r.Context(), q.acct, q.bucket, objects.PolicySetting))
}

// actionOf returns the action that the operation requests. For a specific version, some actions have another name.
func (op *operation) actionOf(version string) string {
	if version == "" {
		return op.action
	}
	switch op.action {
	case "s3:GetObject":
		return "s3:GetObjectVersion"
	case "s3:GetObjectAcl":
		return "s3:GetObjectVersionAcl"
	case "s3:GetObjectAttributes":
		return "s3:GetObjectVersionAttributes"
	case "s3:GetObjectTagging":
		return "s3:GetObjectVersionTagging"
	case "s3:DeleteObjectAnnotation":
		return "s3:DeleteObjectVersionAnnotation"
	case "s3:GetObjectAnnotation":
		return "s3:GetObjectVersionAnnotation"
	case "s3:ListObjectAnnotations":
		return "s3:ListObjectVersionAnnotations"
	case "s3:PutObjectAcl":
		return "s3:PutObjectVersionAcl"
	case "s3:PutObjectTagging":
		return "s3:PutObjectVersionTagging"
	case "s3:DeleteObject":
		return "s3:DeleteObjectVersion"
	case "s3:DeleteObjectTagging":
		return "s3:DeleteObjectVersionTagging"
	}
	return op.action
}

// alsoAsks returns the actions that a request needs in addition to that of its operation, mostly because of its
// headers; nil for nearly all requests.
func (q *request) alsoAsks() (also []string) {
	if q.op.name == "GetObjectAttributes" {
		if version, _ := q.param("versionId"); version != "" {
			return []string{"s3:GetObjectVersion"}
		}
		return []string{"s3:GetObject"}
	}
	if !q.mayChange() {
		return nil
	}
	for _, h := range [...]struct{ header, action string }{
		{"X-Amz-Tagging", "s3:PutObjectTagging"}, {"X-Amz-Object-Lock-Mode", "s3:PutObjectRetention"}, {"X-Amz-Object-Lock-Legal-Hold", "s3:PutObjectLegalHold"},
		{"X-Amz-Bypass-Governance-Retention", "s3:BypassGovernanceRetention"},
		{"X-Amz-Object-Ownership", "s3:PutBucketOwnershipControls"},
	} {
		if v := strings.Join(q.r.Header[h.header], ""); v != "" && !strings.EqualFold(v, "false") {
			also = append(also, h.action)
		}
	}
	if q.op.name == "CreateBucket" && strings.EqualFold(q.hdr("X-Amz-Bucket-Object-Lock-Enabled"), "true") {
		also = append(also, "s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning")
	}
	if !q.aclDropped && q.opens() {
		switch q.op.name {
		case "CreateBucket":
			also = append(also, "s3:PutBucketAcl")
		case "PutObject", "CopyObject", "CreateMultipartUpload", opPostObject:
			also = append(also, "s3:PutObjectAcl")
		}
	}
	return also
}

// opens reports whether the request specifies an ACL that gives access to entire groups, or an ACL for a new bucket
// that gives access to other accounts.
func (q *request) opens() bool {
	switch q.hdr("X-Amz-Acl") {
	case "public-read", "public-read-write", "authenticated-read":
		return true
	}
	for _, name := range grantHeaders() {
		if strings.Contains(strings.ToLower(q.hdr(name)), "uri=") {
			return true
		}
	}
	return q.op.name == "CreateBucket" && len(q.grantsTo()) > 0
}

func grantHeaders() [5]string {
	return [...]string{"X-Amz-Grant-Read", "X-Amz-Grant-Write", "X-Amz-Grant-Read-Acp", "X-Amz-Grant-Write-Acp", "X-Amz-Grant-Full-Control"}
}

// grantsTo returns the other accounts to which the headers give access; nil for nearly all requests. Access for the
// bucket's owner is controlled by conditions, as in AWS's examples.
func (q *request) grantsTo() (ids []string) {
	if !q.mayChange() || q.aclDropped {
		return nil
	}
	for _, name := range grantHeaders() {
		if q.hdr(name) == "" {
			continue
		}
		for part := range strings.SplitSeq(q.hdr(name), ",") {
			kind, who, _ := strings.Cut(strings.TrimSpace(part), "=")
			if id := strings.Trim(who, `"`); strings.EqualFold(kind, "id") && id != q.acct.ID {
				ids = append(ids, strings.Clone(id))
			}
		}
	}
	return ids
}
