package credentials

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
)

// RenewalTime is how long links and replication rules work after their creator's last sign-in at an identity provider.
// Providers do not report whom they disable, so only a sign-in shows that the person is still there.
const RenewalTime = 7 * 24 * time.Hour

const (
	signInPrecision = 12 * time.Hour  // equal sign-ins are recorded only this often, because each record reaches all nodes
	signInWait      = 3 * time.Second // for the record
)

// OfProvider reports whether the session began with the token of an identity provider.
func (s *Session) OfProvider() bool { return len(s.Context["aws:federatedprovider"]) > 0 }

// person identifies a user of an identity provider in one role.
func (s *Session) person() string {
	sum := sha256.Sum256([]byte(s.subject()))
	return s.From + "/" + hex.EncodeToString(sum[:16])
}

// RecordSignIn records the groups of a new session of an identity provider. It only logs a failure, which must not
// prevent the sign-in.
func (f *Finder) RecordSignIn(ctx context.Context, s *Session) {
	ctx, cancel := context.WithTimeout(ctx, signInWait)
	defer cancel()
	now := iam.ProviderSignIn{At: time.Unix(s.Issued, 0).UTC(), Mappings: s.Context[mappingIDs]}
	last, err := f.cfg.Identities.LastSignIn(ctx, s.person())
	if last != nil {
		old := len(now.Mappings) > 0 && now.At.Sub(last.At).Abs() >= signInPrecision
		if old || err != nil || last.Assumed || !slices.Equal(last.Mappings, now.Mappings) {
			err = f.cfg.Identities.PutSignIn(ctx, s.person(), now)
		}
	}
	if err != nil {
		f.cfg.Logger.Warn("cannot record sign-in at identity provider", "err", err)
	}
}

// checkGroups returns AccessDenied unless a recent sign-in confirms the mapped groups of a stored session.
func (f *Finder) checkGroups(ctx context.Context, s *Session, groups []policy.MappedGroup) error {
	if !s.OfProvider() || len(groups) == 0 {
		return nil
	}
	last, err := f.cfg.Identities.LastSignIn(ctx, s.person())
	lost := func(g policy.MappedGroup) bool { return !slices.Contains(last.Mappings, g.ID) }
	switch now := f.Latest(f.cfg.Now()); {
	case err != nil:
		return err
	case last.At.IsZero(): // after an upgrade or a failover
		return f.cfg.Identities.PutSignIn(ctx, s.person(), iam.ProviderSignIn{At: now.UTC(), Assumed: true})
	case !last.Assumed && slices.ContainsFunc(groups, lost):
		return errs.New(errs.AccessDenied, "session", s.Name, "the person has lost a group at the identity provider")
	case now.Sub(last.At).Abs() >= RenewalTime:
		return errs.New(errs.AccessDenied, "session", s.Name, "the person has not signed in at the identity provider for seven days")
	}
	return nil
}
