package vfsx

import (
	"errors"
	"io/fs"
	"syscall"
)

// UnreadableFile returns the path of the file if err means that the medium could not deliver one of its blocks. That is
// how a bad sector appears, and on Btrfs and ZFS, all corruption that they cannot repair.
func UnreadableFile(err error) (path string, ok bool) {
	for file := (*fs.PathError)(nil); errors.As(err, &file); err = file.Err { // opening an encrypted file reads from it
		var no syscall.Errno
		if file.Op == "read" && errors.As(file.Err, &no) && isMediumErrno(no) {
			return file.Path, true
		}
	}
	return "", false
}

// IsUnreadable reports whether UnreadableFile finds a file in err.
func IsUnreadable(err error) bool {
	_, ok := UnreadableFile(err)
	return ok
}
