package credentials

import (
	"cmp"
	"context"
	"slices"

	"cairn/storage/errs"
)

// The rollback of a deployment can bring a revoked key back into the configuration. The key itself then works, because
// it may be all that the operator has, and must work without the metadata. But it has no sessions, and is reported.

// keyCheck is the result of looking for the revocation of a configured key.
type keyCheck struct {
	mark    uint64
	leased  bool // the result is valid as long as the mark stays the same
	revoked bool
}

func (f *Finder) checkKey(ctx context.Context, a *accountKey) error {
	mark, leased := f.cfg.Identities.Mark()
	if c := a.checked.Load(); c != nil && (!leased || c.leased && c.mark == mark) {
		return nil
	}
	revoked, err := f.cfg.Identities.ConfiguredKeyRevoked(ctx, &a.ConfiguredKey)
	if err == nil {
		a.checked.Store(&keyCheck{mark, leased, revoked})
	}
	return err
}

// RevokedAccounts returns the names of the accounts whose configured keys were revoked. With an error, it returns what
// was last known. Call it regularly: sessions rely on its results.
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
	if a == nil {
		return nil
	}
	if a.checked.Load() == nil {
		if err := f.checkKey(ctx, a); err != nil {
			return err
		}
	}
	if a.checked.Load().revoked {
		return errs.New(errs.AccessDenied, "session", accessKey,
			"these credentials were revoked: replace them in the configuration of every node")
	}
	return nil
}
