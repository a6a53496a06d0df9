package objects

import (
	"cmp"
	"context"

	"cairn/proto/metapb"
)

// Settings for the owner of a bucket's objects, with S3's names.
const (
	BucketOwnerEnforced  = "BucketOwnerEnforced"  // the bucket's owner; ACLs are disabled
	BucketOwnerPreferred = "BucketOwnerPreferred" // the writer, or the bucket's owner with the canned ACL bucket-owner-full-control
	ObjectWriter         = "ObjectWriter"         // the writer
)

// aclsCount reports whether ACLs are enabled in the bucket.
func (b *Bucket) aclsCount() bool {
	return b.Ownership == BucketOwnerPreferred || b.Ownership == ObjectWriter
}

// ACLsEnabled reports whether ACLs take effect in a bucket. Like CORS, it requires no permission.
func (s *Store) ACLsEnabled(ctx context.Context, bucket string) (bool, error) {
	b, err := s.lookupBucket(ctx, bucket)
	return b.aclsCount(), err
}

// ownerOf returns the owner of an object in the bucket that a request of account created.
func (b *Bucket) ownerOf(account string) string {
	if b.aclsCount() {
		return account
	}
	return b.Owner
}

// NewObject returns the owner and the ACL of an object that acct creates in the bucket. in is the ACL that the request
// specifies, or nil. Objects of anonymous clients belong to the bucket's owner. Errors: *ACLsDisabledError;
// AccessDenied, if the ACL is public and the bucket blocks that.
func (b *Bucket) NewObject(acct *Account, in *ACLInput) (owner string, acl *metapb.ACL, err error) {
	if in == nil && !b.aclsCount() {
		return b.Owner, nil, nil
	}
	handsOver := in != nil && in.givesAll(b.Owner)
	if owner = cmp.Or(acct.ID, b.Owner); handsOver && b.Ownership != ObjectWriter {
		return b.Owner, nil, nil
	}
	acl, err = b.ChangedACL(acct, owner, in)
	return owner, acl, err
}

// givesAll reports whether the ACL gives the bucket's owner full control and gives no other account access, except the
// object's owner.
func (in *ACLInput) givesAll(bucketOwner string) bool {
	return in.Canned == "bucket-owner-full-control" ||
		len(in.Grants) == 1 && in.Grants[0].Grantee == metapb.Grant_ACCOUNT && in.Grants[0].Account == bucketOwner && in.Grants[0].Permission == metapb.Grant_FULL_CONTROL
}

// PutBucketOwnershipControls sets the owner of the bucket's objects. "" deletes the controls. Then objects belong to
// their writers, as at S3. InvalidState: the bucket has an ACL, which BucketOwnerEnforced excludes.
func (s *Store) PutBucketOwnershipControls(ctx context.Context, acct Account, name, ownership string) error {
	op := &metapb.SetOwnershipControls{Deleted: ownership == "", Ownership: keptOwnership(cmp.Or(ownership, ObjectWriter))}
	return s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{OwnershipControls: op})
}

// keptOwnership returns an ownership as rows contain it.
func keptOwnership(ownership string) string {
	if ownership == BucketOwnerEnforced {
		return ""
	}
	return ownership
}
