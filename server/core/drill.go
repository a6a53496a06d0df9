package core

import (
	"cairn/server/config"
	"cairn/server/recovery/offsite/restore"
	"cairn/storage/base/errs"
)

// A drill is a restored store that is never confirmed (see mayContact), and runs no background work.

// IsDrill reports whether the store was created by a drill. Its server must reject writes.
func (c *Core) IsDrill() bool { return c.drill }

// detectDrill finds out whether the data directory belongs to a drill.
func (c *Core) detectDrill() error {
	if c.drill = restore.IsDrill(c.env.FS, c.cfg.DataDir); !c.drill {
		return nil
	}
	if c.cfg.InCluster() {
		return errs.New(errs.InvalidArgument, "start", c.cfg.DataDir,
			"this store is a drill, and cannot become a cluster: restore into empty directories without --read-only")
	}
	c.cfg.RestoreTimeMax = config.RestoreTimeMin
	return nil
}

// startDrill lets RestoreObject complete, so that archived objects can be fetched too.
func (c *Core) startDrill() error {
	if !c.IsDrill() {
		return nil
	}
	_, err := c.Runner.Add(c.Retriever, retrieverOptions())
	return err
}
