package iam

import (
	"context"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// blockRow stores the public access block of an account, which applies to all its buckets.
type blockRow struct {
	BlockACLs       bool `json:"block_acls,omitempty"`
	IgnoreACLs      bool `json:"ignore_acls,omitempty"`
	BlockPolicies   bool `json:"block_policies,omitempty"`
	RestrictBuckets bool `json:"restrict_buckets,omitempty"`
}

func blockKey(account string) string { return "b/" + account }

// PublicAccessBlock returns the public access block of an account by its canonical user ID, or nil if there is none. If
// it cannot be read, all public access is blocked.
func (s *Service) PublicAccessBlock(ctx context.Context, account string) (*policy.PublicAccessBlock, error) {
	number := policy.AccountNumber(account)
	return remember(ctx, s, blockKey(number), func(t *rows.Tx) (*policy.PublicAccessBlock, error) {
		row, err := rows.Get[blockRow](t, blockKey(number))
		switch {
		case errs.Is(err, errs.Corrupt):
			s.damaged("the public access block of account "+number, err)
			return &policy.PublicAccessBlock{BlockPublicAcls: true, IgnorePublicAcls: true, BlockPublicPolicy: true, RestrictPublicBuckets: true}, nil
		case err != nil || row == nil:
			return nil, err
		}
		return &policy.PublicAccessBlock{BlockPublicAcls: row.BlockACLs, IgnorePublicAcls: row.IgnoreACLs, BlockPublicPolicy: row.BlockPolicies, RestrictPublicBuckets: row.RestrictBuckets}, nil
	})
}

// PutPublicAccessBlock replaces the public access block of an account. nil removes it.
func (s *Service) PutPublicAccessBlock(ctx context.Context, account string, p *policy.PublicAccessBlock) error {
	key := blockKey(policy.AccountNumber(account))
	return s.change(ctx, func(t *rows.Tx) error {
		if p == nil {
			return t.Remove(key)
		}
		return t.Put(key, &blockRow{p.BlockPublicAcls, p.IgnorePublicAcls, p.BlockPublicPolicy, p.RestrictPublicBuckets})
	})
}
