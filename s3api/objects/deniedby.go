package objects

import (
	"context"

	"cairn/s3api/auth/policy"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// DeniedBy returns the first of the actions that a statement explicitly denies on a bucket or object, and that
// statement; "": none does. It is for APIs that reveal the results of these actions. A listing stands for all listings
// below its prefix. The caller's own policies also apply to a bucket that does not exist.
func (s *Store) DeniedBy(ctx context.Context, acct Account, bucket string, key storage.Key, actions ...string) (action, by string, err error) {
	b, err := s.lookupBucket(ctx, bucket)
	keys := &requestKeys{ctx: ctx, s: s, acct: &acct, b: &b, key: key}
	if errs.Is(err, errs.NoSuchBucket) {
		b, keys.read = Bucket{Owner: acct.ID}, true
	} else if err != nil {
		return "", "", err
	}
	for _, action := range actions {
		r := policy.Request{Principal: acct.ID, Action: action, Bucket: bucket, Key: string(key), Keys: keys, AllListings: key == ""}
		if v := policy.Decide(acct.Identity, b.Owner, b.Policy, &r); v.Decided == policy.Deny {
			return action, v.By, keys.err
		}
	}
	return "", "", keys.err
}
