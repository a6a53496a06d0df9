package core

import (
	"context"
	"sync"

	"cairn/server/failover"
	"cairn/server/importer"
	"cairn/server/replicate"
	"cairn/server/replicate/plain"
	"cairn/server/site"
	"cairn/server/status"
)

// makeReplication creates the parts that exchange objects with other stores.
func (c *Core) makeReplication() {
	c.Sites = site.New(site.Config{Meta: c.Meta, Key: c.Identities.IdentityKey, Now: c.env.Now, Dial: c.env.DialSite})
	c.Failover = failover.New(failover.Config{
		Meta: c.Meta, Objects: c.Objects, Identities: c.Identities, Sites: c.Sites, Region: c.cfg.Region, Accounts: Accounts(&c.cfg), Leads: c.leadsSystem, Now: c.env.Now, Logger: c.env.Logger,
		Keys: c.Keys,
		Queues: func(ctx context.Context, bucket string) ([]status.Replication, error) {
			return c.Replication.Status(ctx, bucket)
		},
		Replication: func() *replicate.Service { return c.Replication },
	})
	c.Replication = replicate.New(replicate.Config{
		Reconcile: c.Failover.Reconcile, Fence: c.Failover.Fence,
		Meta: c.Meta, Objects: c.Objects, Sites: c.Sites, Led: ranges{c.Meta, c.Groups}.Ranges, Open: c.openDestination, Now: c.env.Now, Logger: c.env.Logger,
	})
	c.Imports = importer.New(importer.Config{
		Meta: c.Meta, Objects: c.Objects, Sites: c.Sites, Carrier: sync.OnceValue(c.carrier), Queues: c.Replication.Status, Leads: c.leadsSystem, Now: c.env.Now, Logger: c.env.Logger,
	})
}

// openDestination returns a bucket at a site, for the kind of that site.
func (c *Core) openDestination(link *site.Link, bucket string) replicate.Destination {
	if link.Site.Kind == site.S3 && link.Site.Name == importer.SiteName {
		return plain.OpenGuarded(link, bucket, c.Imports.Guard)
	}
	if link.Site.Kind == site.S3 {
		return plain.Open(link, bucket)
	}
	return replicate.Peer(link, bucket)
}
