package core

import (
	"context"
	"net"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/events/target"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
)

// The store of a drill has the settings and secrets of an original that may still be running. So it runs no background
// work, and connects only to its repositories, and to the key services that open its objects.

// IsDrill reports whether the store was created by a drill. Its server must reject writes.
func (c *Core) IsDrill() bool { return c.drill != nil }

// drill is the state of such a store.
type drill struct {
	dial  site.Dial      // for repositories
	sites *site.Registry // likewise
}

func errDrill() error {
	return errs.New(errs.InvalidState, "drill", "", "this store is a drill, so it contacts no other site or target")
}

// detectDrill cuts the store off if its data directory belongs to a drill.
func (c *Core) detectDrill() error {
	if !restore.IsDrill(c.env.FS, c.cfg.DataDir) {
		return nil
	}
	if c.cfg.InCluster() {
		return errs.New(errs.InvalidArgument, "start", c.cfg.DataDir,
			"this store is a drill, and cannot become a cluster: restore into empty directories without --read-only")
	}
	c.drill = &drill{dial: c.env.DialSite}
	c.env.DialSite = func(context.Context, string) (net.Conn, error) { return nil, errDrill() }
	c.cfg.RestoreTimeMax = config.RestoreTimeMin
	return nil
}

// tuneDrill turns off the background work of a drill.
func (c *Core) tuneDrill(t *Tuning) {
	if c.IsDrill() {
		t.Workers, t.OpenTarget = false, func(*metapb.SysTarget) (target.Target, error) { return nil, errDrill() }
	}
}

// repositorySites returns the sites through which repositories are reached.
func (c *Core) repositorySites() *site.Registry {
	if !c.IsDrill() {
		return c.Sites
	}
	c.drill.sites = site.New(site.Config{
		Meta: c.Meta, Key: c.Identities.IdentityKey, Now: c.env.Now, Dial: c.drill.dial, Sockets: c.env.Sockets,
	})
	return c.drill.sites
}

// startDrill lets RestoreObject complete, so that archived objects can be fetched too.
func (c *Core) startDrill() error {
	if !c.IsDrill() {
		return nil
	}
	c.stopWatch = c.drill.sites.Close
	_, err := c.Runner.Add(c.Retriever, retrieverOptions())
	return err
}
