package core

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"time"

	"cairn/cluster/net/pki"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/storage/base/errs"
)

// boundTokenID returns the ID of a join token. A joining node gets the root credentials, so the token
// becomes unknown when they are replaced. It also does if the record of its creator is lost; "": it needs none.
func (c *Core) boundTokenID(secret []byte, creator string) []byte {
	h := hmac.New(sha256.New, secret)
	h.Write([]byte("cairn: join token, 1 " + c.Root().Mark() + creator))
	return h.Sum(nil)
}

// recordToken makes a join token valid. For by, see NewToken.
func (c *Core) recordToken(ctx context.Context, token pki.Token, valid time.Duration, by *policy.Identity) error {
	if by == nil || (by.Root && !by.HasStoredOrigin()) {
		return c.Controller.NewToken(ctx, c.boundTokenID(token.Secret[:], ""), valid)
	}
	creator, err := credentials.EncodeIdentity(by)
	if err != nil {
		return err
	}
	// This comes first, because it limits the number of tokens.
	if err := c.Controller.NewToken(ctx, c.boundTokenID(token.Secret[:], string(creator)), valid); err != nil {
		return err
	}
	record := iam.JoinToken{Creator: string(creator), Until: c.Groups.Now().Add(valid).UTC()}
	return c.Identities.PutJoinToken(ctx, token.ID(), record, c.Groups.Time())
}

// tokenIDs implements controller.TokenIDs.
func (c *Core) tokenIDs(ctx context.Context, secret []byte) ([][]byte, error) {
	plain, root := pki.TokenID(secret), c.Root()
	// The tokens from before a revocation would match again.
	revoked, err := c.Identities.ConfiguredKeyRevoked(ctx, &policy.ConfiguredKey{
		Number: policy.AccountNumber(config.AccountID(config.RootName)), AccessKey: root.AccessKey, Secret: root.SecretKey,
	})
	if revoked {
		return nil, errs.New(errs.AccessDenied, "join", "", "the root credentials of the cluster were revoked: replace them on every node")
	} else if err != nil {
		return nil, errs.Newf(errs.Unavailable, "join", "", "the join token cannot be checked now: %v", err)
	}
	record, err := c.Identities.JoinToken(ctx, plain)
	if err == nil && record.Creator != "" {
		err = c.checkTokenCreator(ctx, []byte(record.Creator))
	}
	switch {
	case errs.Is(err, errs.NotFound), errs.Is(err, errs.AccessDenied), errs.Is(err, errs.Corrupt):
		return nil, errs.New(errs.AccessDenied, "join", "", "the join token has ended with the credentials that created it")
	case err != nil:
		return nil, errs.Newf(errs.Unavailable, "join", "", "the join token cannot be checked now: %v", err)
	}
	bound := c.boundTokenID(secret, record.Creator)
	return [][]byte{bound, []byte(plain)}, nil
}

// checkTokenCreator returns an error if the creator's access has ended, or if a restore may have undone its revocation.
func (c *Core) checkTokenCreator(ctx context.Context, creator []byte) error {
	if _, err := c.authors().ResolveIdentity(ctx, creator); err != nil {
		return err
	}
	if err := c.authors().CheckCreatorsKey(ctx, creator); err != nil {
		return err
	}
	if !c.made.Load() {
		return errs.New(errs.Unavailable, "", "", "the node is starting")
	}
	return c.Failover.MayServe(ctx)
}
