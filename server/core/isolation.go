package core

import (
	"context"
	"net"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/server/events/delivery"
	"cairn/server/events/target"
	"cairn/storage/base/errs"
)

// A restored store has the settings of an original that may still be running. Until its confirmation, which a drill never
// gets, it connects only to its repositories, and to the key services that open its objects. All other connections begin
// with a link of Core.Sites, with gatedOpener, with dialDirectory, or with GatedRoles.

// mayContact returns an error while the store is isolated.
func (c *Core) mayContact(ctx context.Context) error {
	if c.IsDrill() {
		return errs.New(errs.InvalidState, "drill", "", "this store is a drill, so it contacts no other site or target")
	}
	return c.Failover.MayContact(ctx)
}

// gatedOpener returns an opener for the targets of events, alarms and audit records that obeys mayContact.
func (c *Core) gatedOpener(targets delivery.Opener) delivery.Opener {
	return delivery.OpenerFunc(func(t *metapb.SysTarget) (target.Target, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := c.mayContact(ctx); err != nil {
			return nil, err
		}
		return targets.Open(t)
	})
}

// dialDirectory connects to the LDAP directory.
func (c *Core) dialDirectory(ctx context.Context, addr string) (net.Conn, error) {
	if err := c.mayContact(ctx); err != nil {
		return nil, err
	}
	if c.env.DialSite != nil {
		return c.env.DialSite(ctx, addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// GatedRoles implements sts.Roles. It withholds the identity providers while the store is isolated, because a sign-in contacts them.
type GatedRoles struct {
	*iam.Service
	c *Core
}

// Roles returns the roles and identity providers for sign-ins.
func (c *Core) Roles() GatedRoles { return GatedRoles{c.Identities, c} }

// ProviderByURL implements sts.Roles.
func (r GatedRoles) ProviderByURL(ctx context.Context, account, issuer string) (*iam.Provider, error) {
	if err := r.c.mayContact(ctx); err != nil {
		return nil, err
	}
	return r.Service.ProviderByURL(ctx, account, issuer)
}
