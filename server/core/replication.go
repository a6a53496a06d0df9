package core

import (
	"cairn/server/replicate"
	"cairn/server/replicate/plain"
	"cairn/server/site"
)

// makeReplication creates the parts that send changes to other sites.
func (c *Core) makeReplication() {
	c.Sites = site.New(site.Config{Meta: c.Meta, Key: c.Identities.IdentityKey, Now: c.env.Now, Dial: c.env.DialSite})
	c.Replication = replicate.New(replicate.Config{
		Meta: c.Meta, Objects: c.Objects, Sites: c.Sites, Led: ranges{c.Meta, c.Groups}.Ranges, Open: openDestination, Now: c.env.Now, Logger: c.env.Logger,
	})
}

// openDestination returns a bucket at a site, for the kind of that site.
func openDestination(link *site.Link, bucket string) replicate.Destination {
	if link.Site.Kind == site.S3 {
		return plain.Open(link, bucket)
	}
	return replicate.Peer(link, bucket)
}
