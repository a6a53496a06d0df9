package drive

import (
	"cairn/storage/drive/vfsx"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// onBtrfs reports whether a file is known to be on Btrfs.
func onBtrfs(fs vfsx.FS, name string) bool {
	f, err := fs.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	var st unix.Statfs_t
	return f.Fd() != vfs.InvalidFd && unix.Fstatfs(int(f.Fd()), &st) == nil && uint32(st.Type) == unix.BTRFS_SUPER_MAGIC
}
