package config

import (
	"cmp"
	"path/filepath"

	"cairn/cluster/controller"
	"cairn/storage/drive/vfsx"
)

// UseStandIn replaces the data directory of a single-node store by a directory in memory, if its disk is unusable. The
// caller must call RemoveStandIn at its end.
func (c *Config) UseStandIn(fs vfsx.FS) error {
	if c.InCluster() || c.StandIn.Dir != "" || len(c.Drives) == 0 {
		return nil
	}
	dataDir, err := filepath.Abs(c.DataDir)
	if err != nil {
		return err
	}
	var dirs []string
	for _, d := range c.Drives {
		if dir, err := filepath.Abs(d.Path); err == nil { // DriveList reports the error
			dirs = append(dirs, dir)
		}
	}
	c.StandIn, err = controller.MakeStandIn(fs, dataDir, dirs)
	c.DataDir = cmp.Or(c.StandIn.Dir, c.DataDir)
	return err
}

// RemoveStandIn removes the stand-in, if there is one and no open store uses it.
func (c *Config) RemoveStandIn(fs vfsx.FS) {
	_ = controller.RemoveStandIn(fs, c.StandIn.Dir) // it is private, and the next start tries again
}

// LeaveStandIn removes the stand-in, and returns to the configured data directory.
func (c *Config) LeaveStandIn(fs vfsx.FS) {
	c.RemoveStandIn(fs)
	c.DataDir, c.StandIn = c.StandIn.For, controller.StandIn{}
}

// ServerDir returns the directory in which commands find the addresses and root credentials of the server: the data
// directory, or this user's stand-in for it.
func (c *Config) ServerDir() string {
	dataDir, err := filepath.Abs(c.DataDir)
	if dir := controller.StandInPath(dataDir); err == nil && vfsx.IsOwnPrivateDir(vfsx.OS(), dir) {
		return dir
	}
	return c.DataDir
}
