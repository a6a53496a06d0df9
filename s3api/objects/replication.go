package objects

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// RulesLease is how long a sender may act on replication rules after it began to read them from their range.
const RulesLease = time.Second

// PutBucketReplication replaces the bucket's replication rules, which the caller has checked; nil removes them. When it
// returns, the rules that were removed or changed send nothing more. InvalidState: versioning is not enabled.
func (s *Store) PutBucketReplication(ctx context.Context, acct Account, bucket string, cfg *metapb.ReplicationConfig) error {
	b, err := s.HeadBucket(ctx, acct, bucket)
	if err != nil {
		return err
	}
	if err := s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Replication: cmp.Or(cfg, &metapb.ReplicationConfig{})}); err != nil {
		return err
	}
	// A removal also waits if there seem to be no rules: it may repeat a request that was interrupted while it waited.
	if cfg != nil &&
		!slices.ContainsFunc(b.Replication.GetRules(), func(r *metapb.ReplicationRule) bool { return !metapb.Contains(cfg.Rules, r) }) {
		return nil
	}
	if !retry.Sleep(ctx, RulesLease+RulesLease/4) { // clocks do not run at exactly the same rate
		return errs.Wrap(errs.OutcomeUnknown, "replication", bucket, context.Cause(ctx))
	}
	return nil
}

// PutBucketHome sets the bucket's home site. When it returns, all ranges of the bucket accept or reject writes
// accordingly. Conflict: the bucket has a later home.
func (s *Store) PutBucketHome(ctx context.Context, acct Account, bucket string, home *metapb.BucketHome) error {
	return s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Home: home})
}
