package server

import (
	"context"
	"errors"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/errs"
)

// Root implements admin.Guard.
func (g guard) Root(ctx context.Context, accessKey, secretKey string) error {
	id := config.AccountID(config.RootName)
	key := &policy.ConfiguredKey{Number: policy.AccountNumber(id), AccessKey: accessKey, Secret: secretKey}
	setAdminCaller(ctx, objects.Account{ID: id, DisplayName: config.RootName, ConfiguredKey: key})
	return g.finder.CheckOperator(ctx, accessKey)
}

// Delay implements admin.Guard.
func (g guard) Delay(ctx context.Context, accessKey, remote string) error {
	return g.finder.Delay(ctx, accessKey, remote)
}

// known returns the owner of the credentials after it has verified the secret.
func (g guard) known(ctx context.Context, c *admin.Caller) (*policy.Identity, error) {
	if c.Token == "" {
		who, err := g.finder.SignInWithProof(ctx, c.AccessKey, c.Remote, c.Proves)
		if errs.Is(err, errs.AccessDenied) {
			return nil, &admin.KeysError{}
		}
		return who, err
	}
	h, err := g.finder.Find(ctx, c.AccessKey, c.Token, g.now())
	if refused := (*s3err.Error)(nil); errors.As(err, &refused) {
		return nil, &admin.KeysError{}
	}
	if err != nil {
		return nil, err
	}
	if !c.Proves(h.Secret) {
		return nil, &admin.KeysError{}
	}
	// This ends the streams of a session. people.Find has checked new requests, so there is no need to wait in an outage.
	if g.core.Identities.Leased() {
		if signedOut, _ := g.core.Identities.HasSignedOut(ctx, c.AccessKey); signedOut {
			return nil, &admin.KeysError{}
		}
	}
	return h.Account.Identity, nil
}

// creator returns the caller of the admin API as the origin of new keys and passwords.
func (s *Server) creator(ctx context.Context) *policy.Identity {
	return s.finder.IdentityOf(adminCaller(ctx))
}
