package objects

import (
	"context"

	"cairn/s3api/auth/policy"
	"cairn/storage"
)

// Explain makes the same decision as every operation: whether an account is allowed to perform its request's action on
// a bucket or, unless key is "", on an object. why describes what allowed it. If access is denied, the detail of the
// AccessDenied error is the reason.
func (s *Store) Explain(ctx context.Context, acct Account, bucket string, key storage.Key) (why string, err error) {
	b, err := s.lookupBucket(ctx, bucket)
	if err != nil {
		return "", err
	}
	if err := s.authorize(ctx, acct, &b, key); err != nil {
		return "", err
	}
	v := policy.Decide(acct.Identity, b.Owner, b.Policy, &policy.Request{Principal: acct.ID, Action: acct.Request.Action, Bucket: bucket, Key: string(key), Keys: acct.Request.Keys})
	if !v.Allowed {
		return "it is granted by an ACL", nil
	}
	return v.By, nil
}

// CompiledPolicy returns the policy of a bucket, or nil if it has none, for decisions outside of S3.
func (s *Store) CompiledPolicy(ctx context.Context, bucket string) (*policy.Policy, error) {
	b, err := s.lookupBucket(ctx, bucket)
	return b.Policy, err
}
