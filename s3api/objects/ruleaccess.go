package objects

import (
	"cmp"
	"context"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// AuthorizeRule returns AccessDenied unless an account may itself do what a replication rule does with a version or,
// if that is nil, with all versions that the rule can select.
func (s *Store) AuthorizeRule(ctx context.Context, acct Account, bucket string, rule *metapb.ReplicationRule, version *metapb.KeyedRow) error {
	acct.Request = Request{Action: "s3:GetObjectVersion", undenied: []string{"s3:GetObject", "s3:GetObjectVersionForReplication"}, Keys: acct.Request.Keys}
	if len(version.GetRow().GetAttributes().GetTags()) > 0 {
		acct.Request.undenied = append(acct.Request.undenied, "s3:GetObjectTagging", "s3:GetObjectVersionTagging")
	}
	key := storage.Key(version.GetKey())
	if version == nil {
		acct.Request.allBelow = cmp.Or(rule.Filter, &metapb.LifecycleFilter{})
		key = storage.Key(rule.Filter.GetPrefix())
	} else {
		acct.Request.VersionID = rangestate.IDOf(version.Row).String()
	}
	err := s.withBucket(ctx, acct, bucket, key, func(b Bucket) error {
		if version != nil {
			return s.mayDecrypt(ctx, acct, &b, key, version.Row.GetAttributes().GetEncryption())
		}
		if !rule.GetKmsObjects() || acct.itself(b.Owner) {
			return nil
		}
		// Only the bucket's default key is known in advance, and it need not be usable now. Without one, the permission for
		// any key is enough, if the key of each version is checked later.
		if b.Encryption.GetMode() != metapb.Encryption_SSE_KMS && acct.Identity != nil && acct.Identity.Names("kms:Decrypt") {
			return nil
		}
		usual := &metapb.Encryption{Mode: metapb.Encryption_SSE_KMS, Master: b.Encryption.GetMaster(), BucketKey: b.Encryption.GetBucketKey()}
		if err := s.mayDecrypt(ctx, acct, &b, key, usual); errs.Is(err, errs.AccessDenied) {
			return err
		}
		return nil
	})
	if err != nil || rule.Bucket == bucket || acct.itself(acct.ID) {
		return err
	}
	return s.mayWriteMirrored(ctx, acct, rule, key)
}

// mayWriteMirrored checks a rule whose destination is the other copy of one of this store's buckets. Replicas arrive
// there with root's key and come back here, so the user needs the permission to write them here.
func (s *Store) mayWriteMirrored(ctx context.Context, acct Account, rule *metapb.ReplicationRule, key storage.Key) error {
	b, err := s.lookupBucket(ctx, rule.Bucket)
	if errs.Is(err, errs.NoSuchBucket) {
		return nil
	}
	if err != nil || !slices.ContainsFunc(b.Replication.GetRules(), func(r *metapb.ReplicationRule) bool { return r.Id == MirrorRule && r.Site == rule.Site }) {
		return err
	}
	acct.Request = Request{Action: "s3:ReplicateObject", Keys: acct.Request.Keys, allBelow: acct.Request.allBelow}
	if rule.GetDeleteMarkers() || rule.GetVersionDeletes() {
		acct.Request.Also = []string{"s3:ReplicateDelete"}
	}
	return s.authorize(ctx, acct, &b, key)
}
