package iam

import (
	"context"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// operation is the Op of errors.
const operation = "iam"

func decode(key string, value []byte, into any) error {
	return rows.Decode(operation, key, value, into)
}

// view calls fn, possibly more than once, with a state that includes every acknowledged change.
func (s *Service) view(ctx context.Context, fn func(*rows.Tx) error) error {
	return s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error { return fn(rows.New(r, operation)) })
}

// change is changeLocal for users and permissions, about which another store may decide.
func (s *Service) change(ctx context.Context, fn func(*rows.Tx) error) error {
	if why, err := s.closedReason(ctx); err != nil {
		return err
	} else if why != "" {
		return refuse(UnmodifiableEntity, "%s", why)
	}
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		if why, err := readOnly(t); err != nil {
			return err
		} else if why != "" {
			return refuse(UnmodifiableEntity, "%s", why)
		}
		if err := fn(t); err != nil {
			return err
		}
		return s.trackRevocations(ctx, t)
	})
}

// changeLocal is rows.Change with the error codes of IAM.
func (s *Service) changeLocal(ctx context.Context, fn func(*rows.Tx) error) error {
	err := rows.Change(ctx, s.cfg.Meta, operation, fn)
	switch {
	case errs.Is(err, errs.EntityTooLarge):
		return refuse(LimitExceeded, "With its white space this is too large to be kept: at most %d bytes of policies belong to one entity", sysstate.IdentityValueBytes)
	case errs.Is(err, errs.Conflict):
		return refuse(ConcurrentModification, "Others change the same all the time. Try again")
	}
	return err
}
