package core

import (
	"context"
	"sync"
	"time"

	"cairn/proto/sitepb"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/ruleauth"
	"cairn/server/config"
	"cairn/server/migration/importer"
	"cairn/server/replication/failover"
	"cairn/server/replication/replicate"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/server/status"
)

// makeReplication creates the parts that exchange objects with other stores.
func (c *Core) makeReplication(pageRows int) {
	c.ungatedSites = site.New(site.Config{
		Meta: c.Meta, Key: c.Identities.IdentityKey, Now: c.env.Now, Dial: c.env.DialSite, StoreID: c.Meta.StoreID, Sockets: c.env.Sockets,
	})
	c.Sites = c.ungatedSites.Gated(c.mayContact)
	c.Failover = failover.New(failover.Config{
		Runner: c.Runner,
		Meta:   c.Meta, Objects: c.Objects, Identities: c.Identities, Sites: c.Sites, Region: c.cfg.Region, Accounts: Accounts(&c.cfg),
		Leads: c.Groups.LeadsSystem, Now: c.env.Now, Logger: c.env.Logger,
		Keys: c.Keys, Generation: c.Controller.Generation,
		Queues: func(ctx context.Context, bucket string) ([]status.Replication, error) {
			return c.Replication.Status(ctx, bucket)
		},
		UsagePage: func(ctx context.Context, after string, hash []byte) ([]*sitepb.Item, error) {
			return c.Usage.Page(ctx, after, hash)
		},
		Replication: func() *replicate.Service { return c.Replication },
		Offsite:     func(ctx context.Context) ([]string, error) { return c.Offsite.DescribeWaiting(ctx) },
	})
	c.Replication = replicate.New(replicate.Config{
		Reconcile: c.Failover.Reconcile, Fence: c.Failover.Fence, Hold: c.replicationHold, Access: c.ruleAccess(), WalkRows: uint32(pageRows),
		Meta: c.Meta, Objects: c.Objects, Sites: c.Sites, Led: c.Groups.LedRanges, Open: c.openDestination, Now: c.env.Now, Logger: c.env.Logger,
	})
	c.Imports = importer.New(importer.Config{
		Meta: c.Meta, Objects: c.Objects, Sites: c.Sites, Settings: sync.OnceValue(c.settingsImporter), Queues: c.Replication.Status,
		Leads: c.Groups.LeadsSystem, Now: c.env.Now, Logger: c.env.Logger,
	})
}

// repositorySites returns the sites through which repositories are reached, even while the store is isolated.
func (c *Core) repositorySites() *site.Registry { return c.ungatedSites }

// SiteWarnings returns a sentence for each site that must be registered again after a restore.
func (c *Core) SiteWarnings(ctx context.Context) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	all, _ := c.Sites.List(ctx) // the status reports metadata that is unavailable
	for i := range all {
		if all[i].LacksSecret {
			warnings = append(warnings, "A site is unusable, because "+all[i].SecretAdvice()+".")
		}
	}
	return warnings
}

// replicationHold returns which changes for a site wait for an operator.
func (c *Core) replicationHold(ctx context.Context, at string) (replicate.Hold, error) {
	hold, err := c.Failover.Hold(ctx, at)
	if err == nil && at == importer.SiteName {
		hold.WriteBack, err = c.Imports.DefersWriteBack(ctx)
	}
	return hold, err
}

// openDestination returns a bucket at a site, for the kind of that site.
func (c *Core) openDestination(link *site.Link, bucket string) replicate.Destination {
	if link.Site.Kind == site.S3 && link.Site.Name == importer.SiteName {
		return s3dest.OpenGuarded(link, bucket, c.Imports)
	}
	if link.Site.Kind == site.S3 {
		return s3dest.Open(link, bucket)
	}
	return replicate.Peer(link, bucket)
}

// ruleAccess returns the check of replication rules against the permissions of their authors.
func (c *Core) ruleAccess() ruleauth.Checker {
	root := Accounts(&c.cfg)[0].ID // only its users and roles can use sites
	return ruleauth.Checker{Objects: c.Objects, Owner: root, Authors: c.authors(), Now: c.env.Now}
}

// authors finds the users and roles of the root account that have created rules and join tokens.
func (c *Core) authors() *credentials.Finder {
	root := config.AccountID(config.RootName)
	return credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: root}}, Identities: c.Identities, Now: c.env.Now, Time: c.Groups.Time})
}
