package config

import (
	"cmp"
	"path/filepath"

	"cairn/cluster/controller"
	"cairn/storage/vfsx"
)

// UseStandIn replaces the data directory of a single-node store by a directory on a drive, if its disk is unusable.
func (c *Config) UseStandIn(fs vfsx.FS) {
	dataDir, err := filepath.Abs(c.DataDir)
	if err != nil || c.InCluster() || c.StandIn.Dir != "" {
		return
	}
	var dirs []string
	for _, d := range c.Drives {
		if dir, err := filepath.Abs(d.Path); err == nil { // DriveList reports the error
			dirs = append(dirs, dir)
		}
	}
	if len(dirs) > 0 {
		c.StandIn = controller.FindStandIn(fs, dataDir, dirs)
		c.DataDir = cmp.Or(c.StandIn.Dir, c.DataDir)
	}
}

// LeaveStandIn returns to the configured data directory if that is usable again, and reports whether it has.
func (c *Config) LeaveStandIn(fs vfsx.FS) bool {
	if !c.StandIn.IsNeedless(fs) {
		return false
	}
	c.DataDir, c.StandIn = c.StandIn.For, controller.StandIn{}
	return true
}
