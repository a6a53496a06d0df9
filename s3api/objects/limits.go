package objects

import (
	"context"
	"encoding/json"

	"cairn/proto/metapb"
	"cairn/s3api/rules/limit"
)

// LimitsSetting contains a bucket's limit.Set as JSON. No S3 operation changes it.
const LimitsSetting = "limits"

// LimitsOf returns the limits in a bucket's row, or nil.
func LimitsOf(row *metapb.SysBucket) (set *limit.Set) {
	for _, s := range row.Settings {
		if s.Name == LimitsSetting && json.Unmarshal(s.Value, &set) == nil {
			return set
		}
	}
	return nil
}

func (s *Store) accountLimits(ctx context.Context, account string) (*limit.Set, error) {
	if s.cfg.AccountLimits == nil {
		return nil, nil
	}
	return s.cfg.AccountLimits(ctx, account)
}

// ChangeLimits changes the limits of a bucket for an administrator. Of simultaneous changes at different nodes, the
// last one wins.
func (s *Store) ChangeLimits(ctx context.Context, bucket string, change func(*limit.Set)) error {
	unlock, err := s.lockBucket(ctx, bucket)
	if err != nil {
		return err
	}
	defer unlock()
	b, err := s.lookupBucket(ctx, bucket)
	if err != nil {
		return err
	}
	var set limit.Set
	if b.Limits != nil {
		set = *b.Limits
	}
	change(&set)
	setting := &metapb.SetSetting{Name: LimitsSetting, Remove: set == limit.Set{}}
	if !setting.Remove {
		setting.Value, _ = json.Marshal(set) // only numbers
	}
	return s.applyConfig(ctx, Account{}, b, &metapb.SetBucketConfigOp{Setting: setting})
}
