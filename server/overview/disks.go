package overview

import (
	"context"
	"maps"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"cairn/server/smart"
	"cairn/server/status"
)

// DisksEvery is how soon disks of new drives are queried for their health.
const DisksEvery = 30 * time.Second

// disksAgain is how soon all disks are queried again.
const disksAgain = 10 * time.Minute

// DiskHealth is the worker that remembers what the disks of this node's drives report about themselves. A disk may
// respond late, so status never waits for one. The zero value is ready to use.
type DiskHealth struct {
	reader smart.Reader
	asked  time.Time                                // when all disks were queried
	known  atomic.Pointer[map[string][]status.Disk] // by the file systems of drives that status has shown; nil: not queried yet
}

// Name implements worker.Worker.
func (*DiskHealth) Name() string { return "disks" }

// Step implements worker.Worker.
func (h *DiskHealth) Step(ctx context.Context) (int64, bool, error) {
	if h.reader.Sys == nil {
		h.reader = smart.Reader{Sys: os.DirFS("/sys"), Smartctl: smart.Smartctl}
	}
	known := h.known.Load()
	if known == nil {
		return 0, false, nil
	}
	all, asked := time.Since(h.asked) > disksAgain, int64(0)
	next := map[string][]status.Disk{}
	for on, disks := range *known {
		dev, err := strconv.ParseUint(on, 16, 64)
		if err != nil {
			continue
		}
		if all || disks == nil {
			disks = append([]status.Disk{}, h.reader.Disks(ctx, dev)...) // not nil, because it was queried
			asked++
		}
		next[on] = disks
	}
	if all {
		h.asked = time.Now()
	}
	h.known.Store(&next)
	return asked, false, nil
}

// Dying returns which disk expects to fail soon, and what to do, or "" if none does.
func Dying(disks []status.Disk) string {
	for _, d := range disks {
		if d.Health == status.DiskFailing {
			return "disk " + d.Device + " reports that it is failing (SMART): replace it"
		}
	}
	return ""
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
