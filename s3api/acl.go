package s3api

import (
	"bytes"
	"errors"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
)

// Groups that can get permissions, as URIs.
const (
	allUsers           = "http://acs.amazonaws.com/groups/global/AllUsers"
	authenticatedUsers = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
	logDelivery        = "http://acs.amazonaws.com/groups/s3/LogDelivery"
)

// takesACL reports whether an operation accepts an ACL for what it creates or changes.
func (op *operation) takesACL() bool {
	switch op.name {
	case "CreateBucket", "PutBucketAcl", "PutObject", "CopyObject", "CreateMultipartUpload", opPostObject, "PutObjectAcl":
		return true
	}
	return false
}

// checkCanned rejects an x-amz-acl that S3 does not know, or whose meaning cairn does not support.
func (q *request) checkCanned(value string) error {
	switch value {
	case "":
		return nil
	case "private", "bucket-owner-full-control", "bucket-owner-read":
	case "public-read", "public-read-write", "authenticated-read":
		if !q.op.takesACL() {
			return notImplementedHeader("X-Amz-Acl")
		}
	case "log-delivery-write":
		if q.op.name != "CreateBucket" && q.op.name != "PutBucketAcl" {
			return badValue("x-amz-acl", value, "")
		}
	case "aws-exec-read":
		return notImplementedHeader("X-Amz-Acl")
	default:
		return badValue("x-amz-acl", value, "")
	}
	q.asksACL = true
	return nil
}

// aclAsked returns the ACL that the headers specify; nil if there is none, as in nearly all requests.
func (q *request) aclAsked() (*objects.ACLInput, error) {
	if !q.asksACL {
		return nil, nil
	}
	in := &objects.ACLInput{Canned: q.hdr("X-Amz-Acl")}
	for _, h := range [...]struct {
		name       string
		permission metapb.Grant_Permission
	}{
		{"X-Amz-Grant-Read", metapb.Grant_READ}, {"X-Amz-Grant-Write", metapb.Grant_WRITE}, {"X-Amz-Grant-Read-Acp", metapb.Grant_READ_ACP},
		{"X-Amz-Grant-Write-Acp", metapb.Grant_WRITE_ACP}, {"X-Amz-Grant-Full-Control", metapb.Grant_FULL_CONTROL},
	} {
		if v := q.hdr(h.name); v != "" {
			if err := q.grantees(in, strings.ToLower(h.name), v, h.permission); err != nil {
				return nil, err
			}
		}
	}
	if in.Canned != "" && len(in.Grants) > 0 {
		return nil, s3err.New(s3err.InvalidRequest, "Specifying both Canned ACLs and Header Grants is not allowed")
	}
	return in, nil
}

// grantees reads a header of the form id="ID", uri="URI", and gives each grantee the permission.
func (q *request) grantees(in *objects.ACLInput, name, value string, p metapb.Grant_Permission) error {
	for part := range strings.SplitSeq(value, ",") {
		kind, who, _ := strings.Cut(strings.TrimSpace(part), "=")
		who = strings.Trim(who, `"`)
		var g s3xml.Grant
		switch strings.ToLower(kind) {
		case "id":
			g.ID = who
		case "uri":
			g.URI = who
		case "emailaddress":
			g.Email = who
		default:
			return badValue(name, value, "Argument format not recognized")
		}
		if err := q.grant(in, g, p, "id"); err != nil {
			return err
		}
	}
	return nil
}

// grantsMax is S3's limit for an ACL.
const grantsMax = 100

// grant adds a grant to a requested ACL, unless the grantee does not exist. idName is what errors call its ID.
func (q *request) grant(in *objects.ACLInput, g s3xml.Grant, p metapb.Grant_Permission, idName string) error {
	out := &metapb.Grant{Account: g.ID, Permission: p}
	switch {
	case len(in.Grants) == grantsMax:
		return s3err.New(s3err.InvalidRequest, "An ACL has at most "+itoa(grantsMax)+" grants.")
	case g.Email != "": // accounts have none here
		return s3err.New(s3err.UnresolvableGrantByEmailAddress, "")
	case g.URI == allUsers:
		out.Grantee = metapb.Grant_ALL_USERS
	case g.URI == authenticatedUsers:
		out.Grantee = metapb.Grant_AUTHENTICATED_USERS
	case g.URI == logDelivery:
		out.Grantee = metapb.Grant_LOG_DELIVERY
	case g.URI != "":
		return badValue("uri", g.URI, "Invalid group uri")
	case g.ID == "" || g.ID != in.Owner && g.ID != q.acct.ID && (q.h.cfg.AccountExists == nil || !q.h.cfg.AccountExists(g.ID)):
		return badValue(idName, g.ID, "Invalid id")
	}
	in.Grants = append(in.Grants, out)
	return nil
}

// aclToPut returns the ACL that replaces the existing one. It comes from headers or from a document.
func (q *request) aclToPut() (*objects.ACLInput, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	in, err := q.aclAsked()
	if err != nil {
		return nil, err
	}
	switch empty := len(bytes.TrimSpace(doc)) == 0; {
	case in != nil && empty:
		return in, nil
	case in != nil:
		return nil, s3err.New(s3err.UnexpectedContent, "")
	case empty:
		return nil, s3err.New(s3err.MissingSecurityHeader, "", s3err.Field{Name: "MissingHeaderName", Value: "x-amz-acl"})
	}
	a, err := s3xml.ParseACL(doc)
	if err != nil {
		return nil, malformedDocument(s3err.MalformedACLError, err)
	}
	in = &objects.ACLInput{Owner: strings.Clone(a.Owner)} // the document is in the request's buffer
	for _, g := range a.Grants {
		g.ID = strings.Clone(g.ID)
		if err := q.grant(in, g, metapb.Grant_Permission(metapb.Grant_Permission_value[g.Permission]), "CanonicalUser/ID"); err != nil {
			return nil, err
		}
	}
	return in, nil
}

// acl returns the response with the ACL of something that belongs to owner. Without an ACL, only the owner has access.
func (q *request) acl(owner string, acl *metapb.ACL) *response {
	q.document("AccessControlPolicy")
	w := &q.out
	q.owner("Owner", owner)
	w.Open("AccessControlList")
	if acl == nil {
		q.writeGrant(owner, &metapb.Grant{Grantee: metapb.Grant_OWNER, Permission: metapb.Grant_FULL_CONTROL})
	}
	for _, groups := range [...]bool{false, true} { // groups come last, as in S3
		for _, g := range acl.GetGrants() {
			if groups == (groupURI(g.Grantee) != "") {
				q.writeGrant(owner, g)
			}
		}
	}
	w.Close("AccessControlList")
	w.Close("AccessControlPolicy")
	return q.ok()
}

func (q *request) writeGrant(owner string, g *metapb.Grant) {
	w := &q.out
	w.Open("Grant")
	if uri := groupURI(g.Grantee); uri != "" {
		w.Open(`Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="Group"`)
		w.Raw("URI", uri)
	} else {
		id := g.Account
		if g.Grantee == metapb.Grant_OWNER {
			id = owner
		}
		w.Open(`Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"`)
		q.account(id)
	}
	w.Close("Grantee")
	w.Raw("Permission", g.Permission.String())
	w.Close("Grant")
}

func groupURI(g metapb.Grant_Grantee) string {
	switch g {
	case metapb.Grant_ALL_USERS:
		return allUsers
	case metapb.Grant_AUTHENTICATED_USERS:
		return authenticatedUsers
	case metapb.Grant_LOG_DELIVERY:
		return logDelivery
	}
	return ""
}

func getBucketAcl(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	return q.acl(b.Owner, b.ACL), nil
}

func putBucketAcl(q *request) (*response, error) {
	if _, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket); err != nil {
		return nil, err // first, because only callers with access can learn what is wrong with the request
	}
	in, err := q.aclToPut()
	if err == nil {
		err = q.h.backend.PutBucketACL(q.r.Context(), q.acct, q.bucket, in)
	}
	if err != nil {
		return nil, err
	}
	return q.ok(), nil
}

func getObjectAcl(q *request) (*response, error) {
	o, err := q.target()
	if err != nil {
		return nil, err
	}
	return q.acl(o.Owner, o.ACL), nil
}

func putObjectAcl(q *request) (*response, error) {
	if _, err := q.target(); err != nil { // as in putBucketAcl
		return nil, err
	}
	in, err := q.aclToPut()
	if err != nil {
		return nil, err
	}
	v, err := q.versionRef()
	if err == nil {
		_, err = q.h.backend.PutObjectACL(q.r.Context(), q.acct, v, in)
	}
	if err != nil {
		return nil, err
	}
	return q.ok(), nil
}

// special returns the S3 errors for requests for an ACL in a bucket with disabled ACLs, and for the policy of another
// account's bucket. Other errors are unchanged.
func (q *request) special(err error) error {
	var disabled *objects.ACLsDisabledError
	var foreign *objects.ForeignPolicyError
	switch {
	case errors.As(err, &foreign):
		return &s3err.Error{Code: s3err.MethodNotAllowed, Err: err}
	case !errors.As(err, &disabled):
		return err
	case q.op.name == "CreateBucket":
		return s3err.New(s3err.InvalidBucketAclWithObjectOwnership, "").
			WithAdvice("Grant access with a bucket policy, or enable ACLs with x-amz-object-ownership: ObjectWriter.")
	}
	return s3err.New(s3err.AccessControlListNotSupported, "").
		WithAdvice("Instead of x-amz-acl or grants, use a bucket policy, or enable ACLs with PutBucketOwnershipControls (ObjectWriter).")
}
