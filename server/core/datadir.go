package core

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"cairn/server/status"
)

// dirWatch is the worker that checks the disk of the data directory. Nothing else waits for that disk, because it may
// hang.
type dirWatch struct {
	c      *Core
	low    atomic.Pointer[string]
	out    atomic.Bool  // of space
	beside atomic.Int64 // drives on that disk, if other drives are elsewhere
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
	id, err := w.c.env.FS.StatID(dir)
	if err != nil {
		return 0, false, nil
	}
	on, beside, all := strconv.FormatUint(id.Dev, 16), 0, 0
	for _, d := range w.c.drivesHere() {
		if d.FileSystem != "" {
			if all++; d.FileSystem == on {
				beside++
			}
		}
	}
	if beside == all {
		beside = 0
	}
	w.beside.Store(int64(beside))
	return 0, false, nil
}

func (w *dirWatch) text() string {
	if low := w.low.Load(); low != nil {
		return *low
	}
	return ""
}
