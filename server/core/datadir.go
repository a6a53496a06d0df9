package core

import (
	"context"
	"sync/atomic"

	"cairn/server/status"
	"cairn/server/status/conditions"
)

// dirWatch is the worker that checks the disk of the data directory. Nothing else waits for that disk, because it may
// hang.
type dirWatch struct {
	c   *Core
	low atomic.Pointer[status.Trouble] // nil while there is enough space
	out atomic.Bool                    // of space

	isBack atomic.Bool // the configured data directory is usable, but a stand-in is still in use
}

// recordSpace is the space that the next audit records need.
const recordSpace = 64 << 10

// Name implements worker.Worker.
func (*dirWatch) Name() string { return "data directory" }

// Step implements worker.Worker.
func (w *dirWatch) Step(context.Context) (int64, bool, error) {
	if in := w.c.cfg.StandIn; in.Dir != "" {
		w.isBack.Store(w.isBack.Load() || in.IsNeedless())
		return 0, false, nil
	}
	var low *status.Trouble
	dir, out := w.c.cfg.DataDir, false
	if u, err := w.c.env.FS.GetDiskUsage(dir); err != nil {
		low = new(conditions.DataDirectorySilent(dir, err))
	} else if left := int64(u.AvailBytes); left < w.c.cfg.ReserveFor(int64(u.TotalBytes))/4 { // drives there keep the whole reserve free, and audit records half of it
		out = left < recordSpace
		low = new(conditions.DataDirectoryFull(dir, left))
	}
	w.low.Store(low)
	w.out.Store(out)
	if !w.c.serves || w.c.cfg.InCluster() {
		return 0, false, nil
	}
	return 0, false, w.followDisk()
}

// followDisk notices that the data directory has a working disk again. Commands need the root credentials and the
// addresses there, and cannot wait for the daily check.
func (w *dirWatch) followDisk() error {
	c := w.c
	isBack, err := c.Controller.RelockDataDir()
	if isBack {
		c.env.Logger.Info("data directory was exchanged, writing its files again", "directory", c.cfg.DataDir)
		c.Escrow.CheckFiles()
	}
	if isBack && c.env.DataDirIsBack != nil {
		c.env.DataDirIsBack()
	}
	return err
}

// trouble returns the condition of the data directory. The space of a stand-in is not watched, so there is at most one.
func (w *dirWatch) trouble() status.Trouble {
	if in := w.c.cfg.StandIn; in.Dir != "" {
		return conditions.DataDirectoryUnusable(in.For, in.Why, w.isBack.Load())
	}
	low := w.low.Load()
	if low == nil {
		return status.Trouble{}
	}
	t := *low
	t.Drive = w.c.driveOnDataDirDisk()
	return t
}

// driveOnDataDirDisk returns the ID of a drive of this node that shares a disk with the data directory, or "".
func (c *Core) driveOnDataDirDisk() string {
	for _, d := range c.Controller.DriveStatus() {
		if h := d.Drive.Hardware; d.Open && h.Disks.Overlaps(h.DataDir) {
			return d.Drive.ID.String()
		}
	}
	return ""
}
