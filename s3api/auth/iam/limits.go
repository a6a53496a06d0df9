package iam

import (
	"context"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/s3api/rules/limit"
	"cairn/storage/base/errs"
)

// AccountLimits returns the limits of an account by its canonical user ID, or nil if it has none. A damaged row limits
// nothing, because the account's buckets must stay usable.
func (s *Service) AccountLimits(ctx context.Context, account string) (*limit.Set, error) {
	if set, known := recall[limit.Set](&s.limits, s.cfg.Meta, account); known {
		return set, nil
	}
	return rememberIn(ctx, s, &s.limits, account, func(t *rows.Tx) (*limit.Set, error) {
		row, err := rows.GetOrNew[accountRow](t, accountKey(policy.AccountNumber(account)))
		if errs.Is(err, errs.Corrupt) {
			s.damaged("the limits of account "+policy.AccountNumber(account), err)
			return nil, nil
		}
		if err != nil || row.Limits == (limit.Set{}) {
			return nil, err
		}
		return &row.Limits, nil
	})
}

// ChangeLimits changes the rate limits of a user or role or, without a kind, the limits of the account. It may call
// change more than once.
func (d *Directory) ChangeLimits(ctx context.Context, kind Kind, name string, change func(*limit.Set)) error {
	if kind != "" {
		return d.update(ctx, kind, name, func(_ *rows.Tx, e *Entity) error {
			if e.Service != nil {
				return refuse(InvalidInput, "%s is a service account, and counts for its parent: set the limits there", e.Name)
			}
			set := limit.Set{Rates: e.Rates}
			change(&set)
			e.Rates = set.Rates
			return nil
		})
	}
	return d.s.change(ctx, func(t *rows.Tx) error {
		row, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
		if err != nil {
			return err
		}
		change(&row.Limits)
		return t.Put(accountKey(d.number), row)
	})
}
