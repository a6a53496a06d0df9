package drive

import (
	"sync/atomic"

	"cairn/storage/placement"
)

// unreturnedParts limits the copies whose originals still take space to one part in this many of the free space above
// the reserve, plus one step of a compaction.
const unreturnedParts = 8

// unreturned measures the space that compactions have spent and not got back. A snapshot of the file system retains the
// originals, so that every copy only costs space.
type unreturned struct {
	written atomic.Int64 // bytes appended since the start, with the copies

	// Used by the keeper.
	bytes int64 // after the last copy
	mark  int64 // free plus written bytes before the last copy: only returned space raises this sum
}

// at returns the bytes that are still missing if so many are free.
func (u *unreturned) at(free int64) int64 {
	return max(0, u.bytes-max(0, free+u.written.Load()-u.mark))
}

// beginCopy subtracts the space that has returned so far.
func (u *unreturned) beginCopy(free int64) { u.bytes, u.mark = u.at(free), free+u.written.Load() }

// awaitsSpace reports whether the compaction of e must wait until earlier ones have freed their space. A full drive
// never waits: other writers to the file system can hide returned space, and only a compaction may bring more.
func (k *keeper) awaitsSpace(e *extentState, free int64) bool {
	above := free - k.d.cfg.ReserveBytes
	if k.kept(e) == 0 || e.missing.Load() || e.damaged.Load() || k.unreturned.at(free) <= above/unreturnedParts {
		return false
	}
	usage, err := k.d.ballast.adjust(k.d.fs.GetDiskUsage(k.d.dir))
	return err == nil && !k.d.counters.full.Load() && above > 2*placement.Space{Total: int64(usage.TotalBytes)}.Spare()
}
