package drive

import (
	"bytes"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/placement"
)

const (
	compactMinimum = 64 << 10 // bytes that a compaction must reclaim
	sealMinimum    = 16 << 20 // the same for the open extent, unless the drive has little room: it costs a file and a flush
	moveHeadroom   = 8 << 20
	partMinimum    = 1 << 20 // bytes that a compaction in parts may move, even if clients need the room

	sealRoomParts    = 4  // one part in this many of the room is enough for the open extent,
	sealReserveParts = 64 // but not less than one part in this many of the reserve

	// An extent is compacted if less than this share of its space is live: see Config.CompactBelow.
	compactBelowBtrfs = 0.75
	compactBelowMax   = 0.95 // copies up to 19 bytes to free one

	unpunchedParts = 100 // an extent counts as punched while at most one frame in this many waits for its hole
	scarceParts    = 20  // space is scarce if less than one part in this many is free above the reserve

	spaceRetry = 10 * time.Second // until a compaction continues, after the holes for its last part were punched
)

// capacity is the space of a drive, in bytes.
type capacity struct {
	total int64
	free  int64 // including the reserve
	room  int64 // that clients may still use
}

// compactBelow returns the share of live data below which an extent is compacted. It rises with the fill level, so that
// the waste of a drive stays smaller than its room, and compactions begin before uploads fail.
func (c capacity) compactBelow() float64 {
	return min(compactBelowMax, 1-float64(c.room)/float64(max(1, c.total-c.room)))
}

func (k *keeper) space() (capacity, error) {
	usage, err := k.d.ballast.adjust(k.d.fs.GetDiskUsage(k.d.dir))
	total, free := int64(usage.TotalBytes), int64(usage.AvailBytes)
	room := placement.Space{Total: total, Free: free - k.d.cfg.ReserveBytes}.ForClients()
	return capacity{total: total, free: free, room: room}, err
}

func (d *Drive) isScarce(usage vfs.DiskUsage) bool {
	return int64(usage.AvailBytes)-d.cfg.ReserveBytes < int64(usage.TotalBytes)/scarceParts
}

// kept returns the bytes that a compaction of e may have to copy.
func (k *keeper) kept(e *extentState) int64 { return e.live.Load() + k.young(e) }

// worth reports whether a compaction of e would reclaim enough space, or remove damage. It does no I/O.
func (k *keeper) worth(e *extentState, space capacity) bool {
	if e.missing.Load() {
		return e.liveFrames.Load() == 0 // all its data has been removed, or repaired on other drives
	}
	kept, sealed := k.kept(e), e.sealed.Load()
	if sealed && kept == 0 || e.movedTo > 0 || e.damaged.Load() || e.truncated.Load() {
		return true
	}
	// Holes may free the space without any copying. Until they are punched, only the clear cases count.
	punched := e.uncleared.Load() <= e.liveFrames.Load()/unpunchedParts // steady deletes always leave a few
	if !sealed && !punched {
		return false
	}
	occupied, below, minimum := e.size.Load()-e.holes.Load(), k.d.cfg.CompactBelow, min(compactMinimum, k.d.cfg.ExtentBytes/4)
	if k.d.cfg.Btrfs {
		occupied, below = e.size.Load(), max(below, compactBelowBtrfs)
	}
	if punched {
		below = max(below, space.compactBelow())
	}
	if !sealed {
		minimum = max(minimum, min(sealMinimum, max(space.room/sealRoomParts, k.d.cfg.ReserveBytes/sealReserveParts)))
	}
	return float64(kept) < below*float64(occupied) && occupied-kept >= minimum
}

// moveBudget returns how many bytes of e a compaction may move now, or 0 if there is no space. If the file system has
// holes, it frees the moved part of an extent. So a full drive compacts in parts, and keeps half of its reserve. A
// part leaves half of the room to clients, because its copies take space until the holes are punched.
func (k *keeper) moveBudget(e *extentState, space capacity) int64 {
	free := space.free
	kept, inParts := k.kept(e), k.punches || e.holes.Load() > 0
	small := kept <= moveHeadroom && (!k.d.ballast.full.Load() || kept <= k.d.cfg.BallastBytes/4)
	switch {
	case kept == 0 || e.missing.Load(), free > kept+moveHeadroom && (!inParts || small):
		return math.MaxInt64
	case inParts:
		budget := max(0, free-max(k.d.cfg.ReserveBytes/2, compactMinimum)) / 2
		if space.room > 0 {
			budget = min(budget, max(space.room/2, partMinimum))
		}
		return budget
	}
	return 0
}

// seal seals e if it is still the open extent.
func (k *keeper) seal(e *extentState) error {
	if e.sealed.Load() {
		return nil
	}
	return k.job(func() error {
		if k.d.writer.cur != e {
			return nil
		}
		return k.d.writer.sealOpen()
	})
}

// gapEdges returns the parts of a gap that share a block with the frames around it. It reads them, because a scanner
// believes what the file system says about holes.
func (m *mover) gapEdges(from, to int64) (edges []dead) {
	head := min(to, roundUp(from, sectorBytes))
	for _, edge := range [][2]int64{{from, head}, {max(head, to-to%sectorBytes), to}} {
		b := make([]byte, edge[1]-edge[0])
		if _, err := m.file.ReadAt(b, edge[0]); err == nil && len(b) > 0 && bytes.Equal(b, padding[:len(b)]) {
			edges = append(edges, dead{place: place{m.e.number, uint32(edge[0])}, bytes: uint32(len(b))})
		}
	}
	return edges
}

// queueGaps queues ranges that contain only zeros or moved tombstones. Together with the moved shards between them, they
// become one hole, which also frees the blocks that they share.
func (k *keeper) queueGaps(gaps []dead) error {
	return k.job(func() error {
		w := k.d.writer
		w.rows.Reset()
		for _, g := range gaps {
			if err := w.queueDead(g.place, int64(g.bytes)); err != nil {
				return err
			}
		}
		return w.commitRows()
	})
}
