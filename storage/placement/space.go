package placement

import (
	"cairn/storage"
	"cairn/storage/topology"
)

// Space is the space and the speed of a drive. The zero value means that they are unknown.
type Space struct {
	Total int64 // size of its file system
	Free  int64 // free bytes above its reserve and Headroom

	Headroom int64 // free bytes that only metadata may use: see WithHeadroom

	Disk string // equal for the drives of a node that share a disk; "" if unknown

	Resting bool // its disk may have stopped

	Speed // speed of the drive
}

// Spaces contains the drives whose space is known. A published map must not be changed: every change needs a new map.
type Spaces map[storage.DriveID]Space

// spareMax limits the space above a drive's reserve that clients leave for repair and data movement. The reserve itself
// is for metadata and removals.
const spareMax = 512 << 20

// Spare returns the bytes above the reserve that clients leave free.
func (s Space) Spare() int64 { return min(s.Total/200, spareMax) }

// ForClients returns the number of bytes that clients may still write. The rest above the reserve is for repair and
// data movement.
func (s Space) ForClients() int64 { return max(0, s.Free-s.Spare()) }

// Full reports whether a drive accepts no more client data.
func (s Space) Full() bool { return s.Total > 0 && s.ForClients() == 0 }

// Refuses reports whether a drive lacks the space for a large shard of a client. Writes that do not fit leave the rest
// unused, so a drive that rejects every upload may never become Full.
func (s Space) Refuses() bool {
	return s.Total > 0 && s.ForClients() < max(1, min(s.Spare(), storage.ChunkBytesMax))
}

// Out reports whether a drive accepts no more data at all.
func (s Space) Out() bool { return s.Total > 0 && s.Free+s.Headroom <= 0 }

// NearlyFull reports whether a drive has too little space for new placement groups.
func (s Space) NearlyFull() bool { return s.Total > 0 && s.Free <= max(s.Total/50, 2*s.Spare()) }

// Used returns the used share of a drive, including its reserve: 0 to 1.
func (s Space) Used() float64 {
	if s.Total <= 0 {
		return 0
	}
	return float64(s.Total-s.Free-s.Headroom) / float64(s.Total)
}

// Like reports whether the difference between s and o does not matter. A difference of up to a hundredth of the drive
// does not, unless there is little space left.
func (s Space) Like(o Space) bool {
	if !s.Speed.like(o.Speed) || s.Disk != o.Disk || s.Resting != o.Resting || s.Total != o.Total || s.Full() != o.Full() || s.Out() != o.Out() || s.NearlyFull() != o.NearlyFull() {
		return false
	}
	near := func(now, before int64) bool { return max(now-before, before-now) <= min(s.Total/100, before/8) }
	return near(s.Free, o.Free) && near(s.Headroom, o.Headroom)
}

// Sizes returns the sizes in bytes of those drives that hold shards. known is false if one has not reported its size.
func (s Spaces) Sizes(drives []topology.Drive) (sizes map[storage.DriveID]int64, known bool) {
	sizes = make(map[storage.DriveID]int64, len(drives))
	for _, d := range drives {
		if !d.HoldsShards() {
			continue
		}
		if s[d.ID].Total == 0 {
			return nil, false
		}
		sizes[d.ID] = s[d.ID].Total
	}
	return sizes, true
}
