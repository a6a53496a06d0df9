package objects

import (
	"context"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// ACLInput is the ACL that a request specifies: either a canned ACL or a complete list of grants.
type ACLInput struct {
	Canned string // S3's name of a canned ACL
	Grants []*metapb.Grant
	Owner  string // owner of the bucket or version according to the document; "": not specified
}

// ACLsDisabledError rejects an ACL in a bucket where ACLs are disabled. It wraps an error of kind InvalidRequest.
type ACLsDisabledError struct{ Err error }

func (e *ACLsDisabledError) Error() string { return e.Err.Error() }
func (e *ACLsDisabledError) Unwrap() error { return e.Err }

func (b *Bucket) aclsDisabled() error {
	return &ACLsDisabledError{errs.New(errs.InvalidRequest, "acl", b.Name, "the bucket's owner owns all its objects: grant access by a policy, or change the bucket's object ownership")}
}

// ChangedACL returns the ACL that acct requests, as it is stored with the bucket or version that belongs to owner.
// Where ACLs are disabled, the bucket's owner can still send an ACL that gives only the owner access. Many programs do
// so with each request. Errors: as NewObject.
func (b *Bucket) ChangedACL(acct *Account, owner string, in *ACLInput) (*metapb.ACL, error) {
	acl := in.kept(owner, b.Owner)
	switch {
	case publicACL(acl) && b.Forbids().BlockPublicAcls:
		return nil, errs.New(errs.AccessDenied, "acl", b.Name, "the ACL is public, and the public access block of the bucket or of its owner's account forbids that")
	case !b.aclsCount() && (acl != nil || acct.ID != b.Owner):
		return nil, b.aclsDisabled()
	case in != nil && in.Owner != "" && in.Owner != owner:
		return nil, errs.New(errs.AccessDenied, "acl", b.Name, "an ACL does not change who the owner is")
	}
	return acl, nil
}

// kept returns the ACL as it is stored with a bucket or version that belongs to owner; nil if only the owner has
// access.
func (in *ACLInput) kept(owner, bucketOwner string) *metapb.ACL {
	switch {
	case in == nil:
		return nil
	case in.Canned != "":
		if grants := canned(in.Canned, owner, bucketOwner); grants != nil {
			return &metapb.ACL{Grants: grants}
		}
		return nil
	case len(in.Grants) == 1 && in.Grants[0].Account == owner && in.Grants[0].Permission == metapb.Grant_FULL_CONTROL:
		return nil
	}
	return &metapb.ACL{Grants: in.Grants}
}

// canned returns the grants of a canned ACL; nil: only the owner has FULL_CONTROL.
func canned(name, owner, bucketOwner string) []*metapb.Grant {
	to := func(who metapb.Grant_Grantee, p metapb.Grant_Permission) *metapb.Grant {
		return &metapb.Grant{Grantee: who, Permission: p}
	}
	all := to(metapb.Grant_OWNER, metapb.Grant_FULL_CONTROL)
	ofBucket := func(p metapb.Grant_Permission) []*metapb.Grant {
		if owner == bucketOwner {
			return nil
		}
		return []*metapb.Grant{all, {Account: bucketOwner, Permission: p}}
	}
	switch name {
	case "public-read":
		return []*metapb.Grant{to(metapb.Grant_ALL_USERS, metapb.Grant_READ), all}
	case "public-read-write":
		return []*metapb.Grant{to(metapb.Grant_ALL_USERS, metapb.Grant_READ), to(metapb.Grant_ALL_USERS, metapb.Grant_WRITE), all}
	case "authenticated-read":
		return []*metapb.Grant{to(metapb.Grant_AUTHENTICATED_USERS, metapb.Grant_READ), all}
	case "log-delivery-write":
		return []*metapb.Grant{to(metapb.Grant_LOG_DELIVERY, metapb.Grant_WRITE), to(metapb.Grant_LOG_DELIVERY, metapb.Grant_READ_ACP), all}
	case "bucket-owner-read":
		return ofBucket(metapb.Grant_READ)
	case "bucket-owner-full-control":
		return ofBucket(metapb.Grant_FULL_CONTROL)
	}
	return nil // private
}

// publicACL reports whether an ACL grants a permission to all users, or to all authenticated users.
func publicACL(acl *metapb.ACL) bool {
	for _, g := range acl.GetGrants() {
		if g.Grantee == metapb.Grant_ALL_USERS || g.Grantee == metapb.Grant_AUTHENTICATED_USERS {
			return true
		}
	}
	return false
}

// PublicByACL reports whether the bucket's ACL gives access to all users, or to all authenticated users.
func (b *Bucket) PublicByACL() bool { return publicACL(b.ACL) && !b.Forbids().IgnorePublicAcls }

// with returns the attributes of a new object with its ACL.
func with(a *metapb.Attributes, acl *metapb.ACL) *metapb.Attributes {
	if a.GetAcl() == acl { // both nil for nearly all objects
		return a
	}
	if a = proto.CloneOf(a); a == nil {
		a = &metapb.Attributes{}
	}
	a.Acl = acl
	return a
}

// byACL returns the owner of the bucket or of the object at key, and whether the ACL allows the account the action.
// Where ACLs are disabled, the bucket's owner owns everything, and byACL reads nothing. NoSuchKey: the object does not
// exist, and the account is allowed to know that.
func (s *Store) byACL(ctx context.Context, acct *Account, b *Bucket, key storage.Key, action string) (owner string, allowed bool, err error) {
	if !b.aclsCount() || acct.Request.allBelow != nil {
		return b.Owner, false, nil
	}
	if acct.Request.Action == "s3:PutObject" && (action == "s3:PutObjectTagging" || action == "s3:PutObjectAcl") {
		action = acct.Request.Action // permission to write an object includes its tags and its ACL
	}
	p, ofObject := permission(action)
	switch {
	case key != "" && acct.ID != b.Owner && aboutUpload(action):
		return s.uploadOwner(ctx, acct, b, key)
	case key != "" && p == metapb.Grant_WRITE && b.grants(b.ACL, acct, p):
		allowed, err = s.mayReplace(ctx, acct, b, key)
		return b.Owner, allowed, err
	case !ofObject || key == "":
		return b.Owner, b.grants(b.ACL, acct, p), nil
	}
	row, err := s.rowOf(ctx, *b, key, acct.Request.VersionID)
	switch {
	case err != nil:
		return "", false, err
	case row != nil:
		return row.Owner, b.grants(row.GetAttributes().GetAcl(), acct, p), nil
	case acct.ID == b.Owner:
		return b.Owner, false, nil
	}
	return "", false, s.maskNotFound(ctx, *acct, b, key, errs.New(errs.NoSuchKey, "acl", string(key), ""))
}

// mayReplace reports whether the permission WRITE of the bucket's ACL allows an account to write or delete an object.
// As at S3, it covers new objects and the account's own objects.
func (s *Store) mayReplace(ctx context.Context, acct *Account, b *Bucket, key storage.Key) (bool, error) {
	row, err := s.rowOf(ctx, *b, key, "")
	return err == nil && (row == nil || acct.ID != "" && row.Owner == acct.ID), err
}

// uploadOwner returns the owner of an upload. The owner can abort it and list its parts without a permission in the
// bucket's ACL.
func (s *Store) uploadOwner(ctx context.Context, acct *Account, b *Bucket, key storage.Key) (owner string, allowed bool, err error) {
	id, err := storage.ParseUploadID(acct.Request.UploadID)
	if err != nil {
		return b.Owner, false, nil // there is no such upload
	}
	up, err := s.readUpload(ctx, *b, key, id)
	switch {
	case errs.Is(err, errs.NoSuchUpload), errs.Is(err, errs.NoSuchBucket):
		return b.Owner, false, nil
	case err != nil:
		return "", false, err
	}
	return b.ownerOf(up.Owner), false, nil
}

// permission returns the ACL permission that an action requires, and whether it must come from the object's ACL instead
// of the bucket's. NONE: no ACL allows the action.
func permission(action string) (p metapb.Grant_Permission, ofObject bool) {
	switch action {
	case "s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads":
		return metapb.Grant_READ, false
	case "s3:PutObject", "s3:DeleteObject": // only new objects and the account's own, see mayReplace
		return metapb.Grant_WRITE, false
	case "s3:GetBucketAcl":
		return metapb.Grant_READ_ACP, false
	case "s3:PutBucketAcl":
		return metapb.Grant_WRITE_ACP, false
	case "s3:GetObject", "s3:GetObjectVersion":
		return metapb.Grant_READ, true
	case "s3:GetObjectAcl", "s3:GetObjectVersionAcl":
		return metapb.Grant_READ_ACP, true
	case "s3:PutObjectAcl", "s3:PutObjectVersionAcl":
		return metapb.Grant_WRITE_ACP, true
	}
	return metapb.Grant_NONE, false
}

// grants reports whether an ACL gives a permission to an account that is not the owner.
func (b *Bucket) grants(acl *metapb.ACL, acct *Account, p metapb.Grant_Permission) bool {
	public := !b.Forbids().IgnorePublicAcls
	for _, g := range acl.GetGrants() {
		if p == metapb.Grant_NONE || g.Permission != p && g.Permission != metapb.Grant_FULL_CONTROL {
			continue
		}
		switch g.Grantee {
		case metapb.Grant_ACCOUNT:
			if g.Account == acct.ID && acct.ID != "" {
				return true
			}
		case metapb.Grant_ALL_USERS:
			if public {
				return true
			}
		case metapb.Grant_AUTHENTICATED_USERS:
			if public && acct.ID != "" {
				return true
			}
		}
	}
	return false
}

// rowOf returns the current row of a version; nil if it does not exist.
func (s *Store) rowOf(ctx context.Context, b Bucket, key storage.Key, version string) (row *metapb.ObjectRow, err error) {
	if err := s.refreshKey(ctx, &b, key, version, RefreshNeed{}); err != nil {
		return nil, err
	}
	err = s.viewOf(ctx, b, key, func(v rangestate.Reader) error {
		row, _, err = s.findRow(v, b, key, version)
		return err
	})
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchBucket, errs.IsDeleteMarker, errs.InvalidArgument:
		return nil, nil
	}
	return row, err
}

// PutBucketACL replaces the bucket's ACL. Errors: as NewObject.
func (s *Store) PutBucketACL(ctx context.Context, acct Account, name string, in *ACLInput) error {
	b, err := s.HeadBucket(ctx, acct, name)
	if err != nil {
		return err
	}
	acl, err := b.ChangedACL(&acct, b.Owner, in)
	if err != nil || !b.aclsCount() {
		return err
	}
	err = s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{Acl: &metapb.SetACL{Acl: acl}})
	if errs.Is(err, errs.InvalidState) { // the ownership was changed since
		err = b.aclsDisabled()
	}
	return err
}

// PutObjectACL replaces a version's ACL and returns the version ID. Errors: as NewObject.
func (s *Store) PutObjectACL(ctx context.Context, acct Account, v VersionRef, in *ACLInput) (id string, err error) {
	err = s.withBucket(ctx, acct, v.Bucket, v.Key, func(b Bucket) error {
		if err := s.refreshKey(ctx, &b, v.Key, v.VersionID, RefreshNeed{}); err != nil {
			return err
		}
		var o *Object
		if err := s.viewOf(ctx, b, v.Key, func(r rangestate.Reader) error {
			row, of, err := s.findRow(r, b, v.Key, v.VersionID)
			if err == nil {
				o = objectFromRow(&b, v.Key, row, of.Versioning != metapb.Versioning_VERSIONING_NEVER)
			}
			return err
		}); err != nil {
			return err
		}
		id = o.VersionID
		acl, err := b.ChangedACL(&acct, o.Owner, in)
		if err != nil || !b.aclsCount() {
			return err
		}
		res, err := s.updateIn(ctx, acct, b, v, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Acl{Acl: &metapb.SetACL{Acl: acl}}})
		if err != nil {
			return err
		}
		id = resultVersion(res)
		return nil
	})
	return id, err
}
