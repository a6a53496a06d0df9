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
}

// recordSpace is the space that the next audit records need.
const recordSpace = 64 << 10

// Name implements worker.Worker.
func (*dirWatch) Name() string { return "data directory" }

// Step implements worker.Worker.
func (w *dirWatch) Step(context.Context) (int64, bool, error) {
	low, dir, out := "", w.c.cfg.DataDir, false
	if u, err := w.c.env.FS.GetDiskUsage(dir); err != nil {
		low = fmt.Sprintf("The file system of %s does not respond: %v", dir, err)
	} else if left := int64(u.AvailBytes); left < w.c.cfg.ReserveFor(int64(u.TotalBytes))/4 { // drives there keep the whole reserve free, and audit records half of it
		out = left < recordSpace
		low = fmt.Sprintf("%s are left in %s. Delete other files there, or enlarge the file system: the node cannot save its state, and with audit records it refuses all requests", status.Bytes(left), dir)
	}
	w.low.Store(&low)
	w.out.Store(out)
	return 0, false, nil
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
