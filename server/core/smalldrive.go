package core

import (
	"path/filepath"

	"cairn/cluster/raft/multiraft"
	"cairn/storage/drive/vfsx"
)

// A log takes a multiple of its write buffer on the drive: several recycled files, and the entries since its last marker. A
// store's only drive has all that twice, which would be half of a small volume.
const (
	logBufferParts = 512 // a write buffer of the log is at most one part in this many of the drive
	markerParts    = 128 // likewise, the commands between two markers

	logBufferBytesMin, markerBytesMin, markerBytesMax = writeBufferMin / 2, mib, 16 * mib
)

// fitLogToDrive limits the space that the Raft log takes on a store's only drive, whose directory need not exist yet.
func fitLogToDrive(raft *multiraft.Config, fs vfsx.FS, dir string) {
	usage, err := fs.GetDiskUsage(dir)
	for ; err != nil && dir != filepath.Dir(dir); usage, err = fs.GetDiskUsage(dir) {
		dir = filepath.Dir(dir)
	}
	if err != nil || usage.TotalBytes == 0 {
		return
	}
	raft.LogMemTableBytes = min(raft.LogMemTableBytes, max(usage.TotalBytes/logBufferParts, logBufferBytesMin))
	raft.SnapshotBytes = min(markerBytesMax, max(int64(usage.TotalBytes/markerParts), markerBytesMin))
}
