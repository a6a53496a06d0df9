package iam

import (
	"context"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// ManagedPolicy returns the current text of a managed policy that identities of an account (a canonical user ID) can
// have. Sessions can be limited by such policies. NotFound: there is none.
func (s *Service) ManagedPolicy(ctx context.Context, account, arn string) (*policy.Policy, error) {
	d, err := s.In(account)
	if err != nil {
		return nil, err
	}
	p, err := remember(ctx, s, "policy "+d.number+" "+arn, func(t *rows.Tx) (*policy.Policy, error) {
		m, err := d.managed(t, arn)
		if errs.Is(err, errs.NotFound) || errs.Is(err, errs.InvalidArgument) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		return s.policyOf(arn, m.text()), nil
	})
	if err == nil && p == nil {
		err = notFound(arn, "the account has no such managed policy")
	}
	return p, err
}

// Principal checks that the principal of a policy exists: an account, a user, a role or a role session. For users and
// roles, it returns the unique ID.
func (s *Service) Principal(ctx context.Context, name string) (id string, there bool, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		id, there, err = s.principal(t, name)
		return err
	})
	return id, there, err
}

// PolicyNow is Current for the policies of other services.
func (s *Service) PolicyNow(ctx context.Context, document string, ids map[string]string) (text string, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		text, err = Current(t, document, ids)
		return err
	})
	return text, err
}

// HasRole reports whether any account has a role with this name.
func (s *Service) HasRole(ctx context.Context, name string) (exists bool, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		for number := range s.accounts {
			if exists, err = t.Has(nameKey(number, KindRole, name)); exists || err != nil {
				break
			}
		}
		return err
	})
	return exists, err
}
