package iam

import (
	"context"

	"cairn/storage/base/errs"
)

// PasswordHashBytes is the memory that the hash of a password takes while it is computed.
const PasswordHashBytes = argonKiB << 10

// Hash calls compute, which takes this much memory for a hash such as Argon2id. All such hashes of a server must use it,
// because there is memory for only one at a time. Busy: the server has too little memory at the moment.
func (s *Service) Hash(ctx context.Context, bytes int64, compute func()) error {
	select {
	case s.hashing <- struct{}{}:
		defer func() { <-s.hashing }()
	case <-ctx.Done():
		return errs.Wrap(errs.Unavailable, "iam", "", ctx.Err())
	}
	if s.cfg.MakeRoom == nil || bytes == 0 {
		compute()
		return nil
	}
	if !s.cfg.MakeRoom(bytes) {
		return errs.Newf(errs.Busy, "iam", "", "this request needs %d MiB of memory, which the server does not have now: try again, or "+
			"give it more memory", bytes>>20)
	}
	compute()
	s.cfg.MakeRoom(0) // the garbage may exceed the heap's limit
	return nil
}
