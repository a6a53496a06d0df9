package core

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/raft/multiraft"
	"cairn/storage/drive/vfsx"
)

// volumeFS has one file system of a given size, at /volume.
type volumeFS struct {
	vfsx.FS
	bytes uint64
}

func (fs volumeFS) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	if dir != "/volume" {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return vfs.DiskUsage{TotalBytes: fs.bytes}, nil
}

func TestLogShrinksOnlyOnASmallDrive(t *testing.T) {
	for _, c := range []struct{ drive, buffer, marker uint64 }{
		{32 * mib, 256 * kib, mib},
		{512 * mib, mib, 4 * mib},
		{2048 * mib, 4 * mib, 16 * mib},
		{1 << 40, 4 * mib, 16 * mib},
	} {
		raft := multiraft.Config{LogMemTableBytes: 4 * mib}
		fitLogToDrive(&raft, volumeFS{bytes: c.drive}, "/volume/not/created/yet")
		if raft.LogMemTableBytes != c.buffer || uint64(raft.SnapshotBytes) != c.marker {
			t.Errorf("drive of %d bytes: got a buffer of %d and markers after %d, want %d and %d",
				c.drive, raft.LogMemTableBytes, raft.SnapshotBytes, c.buffer, c.marker)
		}
	}
}
