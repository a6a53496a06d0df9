package credentials

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// The rollback of a deployment can bring a revoked key back into the configuration. It is then rejected, and reported.
// That locks no operator out, because whoever controls the configuration can set another key.

// RevokedAdvice is the message for a client that uses a configured key which was revoked.
const RevokedAdvice = "these credentials were revoked: replace them in the configuration of every node. " +
	"For root, set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY to new values, and restart the server"

// keyCheck is the result of looking for the revocation of a configured key.
type keyCheck struct {
	mark    uint64
	leased  bool // the result is valid as long as the mark stays the same
	revoked bool
}

func (f *Finder) checkKey(ctx context.Context, a *accountKey) error {
	mark, leased := f.cfg.Identities.Mark()
	if c := a.checked.Load(); c != nil && (!leased || (c.leased && c.mark == mark)) {
		return nil
	}
	revoked, err := f.cfg.Identities.ConfiguredKeyRevoked(ctx, &a.ConfiguredKey)
	if err == nil {
		a.checked.Store(&keyCheck{mark, leased, revoked})
	}
	return err
}

// RevokedAccounts returns the names of the accounts whose configured keys were revoked. With an error, it returns what
// was last known. Call it regularly: requests rely on its results.
func (f *Finder) RevokedAccounts(ctx context.Context) (names []string, err error) {
	for _, a := range *f.keys.Load() {
		err = cmp.Or(err, f.checkKey(ctx, a))
		if c := a.checked.Load(); c != nil && c.revoked {
			names = append(names, a.name)
		}
	}
	slices.Sort(names)
	return names, err
}

// checkNotRevoked returns AccessDenied for a configured key that was revoked. It looks only once, because the sessions of
// root must show the status during an outage.
func (f *Finder) checkNotRevoked(ctx context.Context, accessKey string) error {
	a := f.configured(accessKey)
	if a == nil || f.cfg.Identities == nil {
		return nil
	}
	if a.checked.Load() == nil {
		if err := f.checkKey(ctx, a); err != nil {
			return err
		}
	}
	if a.checked.Load().revoked {
		return errs.New(errs.AccessDenied, "session", accessKey, RevokedAdvice)
	}
	return nil
}

// findConfigured is Find for a configured key that Account does not return.
func (f *Finder) findConfigured(ctx context.Context, a *accountKey) (Holder, error) {
	err := f.checkNotRevoked(ctx, a.AccessKey)
	if errs.Is(err, errs.AccessDenied) {
		return Holder{}, s3err.New(s3err.InvalidAccessKeyId, "The key is not accepted, because "+RevokedAdvice+".",
			s3err.Field{Name: "AWSAccessKeyId", Value: a.AccessKey})
	} else if err != nil {
		return Holder{}, err
	}
	return Holder{Secret: a.Secret, Account: a.holder()}, nil
}

// firstCheckWait limits how long CheckOperator waits for the metadata.
const firstCheckWait = time.Second

// CheckOperator returns AccessDenied for a configured key that was revoked. It is for the status and for recoveries,
// which must work on a node that has started without a majority. There, the node's own copy of the metadata decides.
func (f *Finder) CheckOperator(ctx context.Context, accessKey string) error {
	a := f.configured(accessKey)
	if a == nil || f.cfg.Identities == nil {
		return nil
	}
	if a.checked.Load() == nil {
		if _, leased := f.cfg.Identities.Mark(); leased {
			short, cancel := context.WithTimeout(ctx, firstCheckWait)
			defer cancel()
			_ = f.checkKey(short, a) // without a result, the local copy is used
		}
	}
	if c := a.checked.Load(); (c != nil && c.revoked) || (c == nil && f.cfg.RevokedHere != nil && f.cfg.RevokedHere(&a.ConfiguredKey)) {
		return errs.New(errs.AccessDenied, "", "", RevokedAdvice)
	}
	return nil
}
