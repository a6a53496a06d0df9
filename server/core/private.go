package core

import (
	"path/filepath"
	"slices"
	"strings"

	"cairn/cluster/controller"
	"cairn/storage/drive/vfsx"
)

// protectDataDir keeps other users out of the data directory. Each drive does that for itself when it opens.
func (c *Core) protectDataDir(cfg *controller.Config) {
	own := func(name string) bool { return strings.HasPrefix(name, "zone-") } // the others have always been private
	isDrive := func(name string) bool {
		return slices.ContainsFunc(cfg.Slots, func(s controller.Slot) bool { return s.Path == filepath.Join(cfg.DataDir, name) })
	}
	if vfsx.MakeDataDirPrivate(cfg.FS, cfg.DataDir, own, isDrive) {
		c.env.Logger.Warn("data directory is open to other users, because it is shared or its mode cannot be changed", "directory", cfg.DataDir)
	}
}
