package core

import (
	"context"
	"fmt"
	"sync/atomic"

	"cairn/server/status"
)

// dirWatch is the worker that checks the disk of the data directory. Nothing else waits for that disk, because it may
// hang.
type dirWatch struct {
	c   *Core
	low atomic.Pointer[string]
	out atomic.Bool // of space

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
	low, dir, out := "", w.c.cfg.DataDir, false
	if u, err := w.c.env.FS.GetDiskUsage(dir); err != nil {
		low = fmt.Sprintf("The file system of %s does not respond: %v", dir, err)
	} else if left := int64(u.AvailBytes); left < w.c.cfg.ReserveFor(int64(u.TotalBytes))/4 { // drives there keep the whole reserve free, and audit records half of it
		out = left < recordSpace
		low = fmt.Sprintf("%s are left in %s. Delete other files there, or enlarge the file system: the node cannot save its state, and with audit records it refuses all requests", status.Bytes(left), dir)
	}
	w.low.Store(&low)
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

// standInText returns the warning of a server that uses a stand-in for its data directory, or "".
func (w *dirWatch) standInText() string {
	s := w.c.cfg.StandIn
	switch {
	case s.Dir == "":
		return ""
	case w.isBack.Load():
		return s.For + " works again, but the server still runs without it. Restart the server"
	}
	return fmt.Sprintf("%s cannot be used (%s), so the server keeps its keys in memory, and cannot write audit records. "+
		"Mount, repair or replace that disk, let the server's user write to it, and restart the server. "+
		"If the mount is gone on purpose, run 'cairn restore keys' before the restart", s.For, s.Why)
}

func (w *dirWatch) text() string {
	if low := w.low.Load(); low != nil {
		return *low
	}
	return ""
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
