package sysstate

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// A bucket has an ACL only while ACLs are in effect, and its ownership can be changed only if this makes no existing
// ACL ineffective.
func TestOwnership(t *testing.T) {
	s := newSim(t)
	public := &metapb.ACL{Grants: []*metapb.Grant{{Grantee: metapb.Grant_ALL_USERS, Permission: metapb.Grant_READ}}}
	has := func(ownership string, acl *metapb.ACL) {
		t.Helper()
		b, err := BucketByID(s.db, 1)
		if err != nil || b.Ownership != ownership || !proto.Equal(b.Acl, acl) {
			t.Errorf("%v %v, want %q %v", err, b, ownership, acl)
		}
	}
	made := func(name, ownership string, acl *metapb.ACL) *metapb.CreateBucketOp {
		op := create(name, "ann")
		op.Bucket.Ownership, op.Bucket.Acl = ownership, acl
		return op
	}
	s.refused(errs.InvalidState, made("shut", "", public))
	s.refused(errs.InvalidArgument, made("other", "Nobody", nil))
	if b := s.ok(made("open", "ObjectWriter", public)).Bucket; b.Ownership != "ObjectWriter" || b.Acl != nil {
		t.Error("answers leave out the ACL", b)
	}
	s.ok(&metapb.SetBucketStateOp{Bucket: 1, From: bCreating, To: bActive})
	has("ObjectWriter", public)

	enforced := &metapb.SetOwnershipControls{}
	s.refused(errs.InvalidState, &metapb.SetBucketConfigOp{Bucket: 1, OwnershipControls: enforced})
	has("ObjectWriter", public)
	s.ok(&metapb.SetBucketConfigOp{Bucket: 1, OwnershipControls: &metapb.SetOwnershipControls{Ownership: "BucketOwnerPreferred"}})
	has("BucketOwnerPreferred", public)
	s.ok(&metapb.SetBucketConfigOp{Bucket: 1, Acl: &metapb.SetACL{}})
	has("BucketOwnerPreferred", nil)
	s.ok(&metapb.SetBucketConfigOp{Bucket: 1, OwnershipControls: enforced})
	has("", nil)
	s.refused(errs.InvalidState, &metapb.SetBucketConfigOp{Bucket: 1, Acl: &metapb.SetACL{Acl: public}})
	s.refused(errs.InvalidArgument, &metapb.SetBucketConfigOp{Bucket: 1, OwnershipControls: &metapb.SetOwnershipControls{Ownership: "Mine"}})
	long := &metapb.ACL{Grants: make([]*metapb.Grant, grantsMax+1)}
	for i := range long.Grants {
		long.Grants[i] = &metapb.Grant{}
	}
	s.refused(errs.InvalidArgument, &metapb.SetBucketConfigOp{Bucket: 1, OwnershipControls: &metapb.SetOwnershipControls{Ownership: "ObjectWriter"}, Acl: &metapb.SetACL{Acl: long}})
	has("", nil)
}
