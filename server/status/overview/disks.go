package overview

import (
	"context"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"cairn/server/monitoring/smart"
	"cairn/server/status"
)

// DiskHealthInterval is how soon disks of new drives are queried for their health.
const DiskHealthInterval = 30 * time.Second

// diskRefreshInterval is how soon all disks are queried again.
const diskRefreshInterval = 10 * time.Minute

// DiskHealth is the worker that remembers what the disks of this node's drives report about themselves. A disk may
// respond late, so status never waits for one. The zero value is ready to use.
type DiskHealth struct {
	// Read returns the disks below the file system of a device number; nil: those of this machine.
	Read func(ctx context.Context, dev uint64) []status.Disk
	// Resting reports whether a drive on a file system rests. A query would restart its standby timer. It may be nil.
	Resting func(fileSystem string) bool

	skipped []string // file systems that are queried when they wake

	queriedAt time.Time                                // when all disks were queried
	known     atomic.Pointer[map[string][]status.Disk] // by the file systems of drives that status has shown; nil: not queried yet
}

// Name implements worker.Worker.
func (*DiskHealth) Name() string { return "disks" }

// Step implements worker.Worker.
func (h *DiskHealth) Step(ctx context.Context) (int64, bool, error) {
	if h.Read == nil {
		h.Read = (&smart.Reader{Sys: os.DirFS("/sys"), Smartctl: smart.Smartctl}).Disks
	}
	known := h.known.Load()
	if known == nil {
		return 0, false, nil
	}
	all, asked := time.Since(h.queriedAt) > diskRefreshInterval, int64(0)
	next := map[string][]status.Disk{}
	var skipped []string
	for on, disks := range *known {
		dev, err := strconv.ParseUint(on, 16, 64)
		if err != nil {
			continue
		}
		if h.Resting != nil && h.Resting(on) {
			skipped = append(skipped, on)
		} else if all || disks == nil || slices.Contains(h.skipped, on) {
			disks = keepFailing(disks, h.Read(ctx, dev))
			asked++
		}
		next[on] = disks
	}
	if all {
		h.queriedAt = time.Now()
	}
	h.skipped = skipped
	h.known.Store(&next)
	return asked, false, nil
}

// keepFailing returns the new results, which are never nil. A failing disk keeps its last result while it gives no
// verdict, for example because it sleeps or hangs.
func keepFailing(before, now []status.Disk) []status.Disk {
	disks := append([]status.Disk{}, now...)
	for i, d := range disks {
		old := slices.IndexFunc(before, func(o status.Disk) bool { return o.Device == d.Device && o.Health == status.DiskFailing })
		if old >= 0 && d.Health == "" && (d.Serial == "" || d.Serial == before[old].Serial) {
			disks[i] = before[old]
		}
	}
	return disks
}

// Of returns the disks of a file system, see Figures.FileSystem. The disks of a new file system are queried in the next
// step.
func (h *DiskHealth) Of(fileSystem string) []status.Disk {
	known := h.known.Load()
	if known != nil {
		if disks, ok := (*known)[fileSystem]; ok {
			return disks
		}
	}
	next := map[string][]status.Disk{fileSystem: nil}
	if known != nil {
		maps.Copy(next, *known)
	}
	h.known.CompareAndSwap(known, &next) // if another one came first, the next status adds this one
	return nil
}
