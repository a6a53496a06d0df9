// Package vfsx is the file system for cairn's drives: Pebble's vfs.FS with additional functions for
// extents (vectored writes, hole punching, the links and inode of an open file).
//
// OS is the operating system's file system. Tests also use test/testkit/memfs, which is in memory
// and simulates faults and power failures. Both are a vfs.FS that Pebble can use.
//
// Large writes bypass the page cache, on Linux and where the file system supports it;
// direct_linux.go explains why. Extents are opened for random access, because the data that the
// kernel would read ahead belongs to other objects. Scrub and verify drop the pages that they are
// about to check, because the medium is what counts.
//
// Metadata is encrypted here, below the database (Encrypted): the log, the state, indexes and
// snapshots are all files, and nothing above needs to know. A wrong or missing seal key stops the
// start. Otherwise, every file would look corrupt, and corrupt replicas are replaced.
package vfsx

import (
	"errors"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a vfs.FS that can also open Files. GetDiskUsage (of vfs.FS) returns the total and available bytes. All methods
// are safe for concurrent use.
type FS interface {
	vfs.FS

	// CreateFile creates a file for reading and writing. If the file exists, it returns os.ErrExist. The directory entry
	// is durable only after a sync of the directory.
	CreateFile(name string) (File, error)

	// OpenFile opens an existing file for reading and writing. If the file does not exist, it returns os.ErrNotExist.
	OpenFile(name string) (File, error)

	// StatID returns the ID of the file or directory that currently has this name.
	StatID(name string) (FileID, error)
}

// File is an open file. ReadAt may run concurrently with every other method. Methods that write must not run
// concurrently on overlapping bytes. The file must not be closed while another call is running.
type File interface {
	vfs.File

	// WriteV writes the buffers one after the other, starting at byte off of the file, with as few system calls as
	// possible. It returns the number of bytes written. If it does not write all of them, it returns an error. It does not
	// modify or keep the buffers.
	WriteV(off int64, bufs [][]byte) (int64, error)

	// PunchHole makes n bytes, starting at off, read as zeros, and frees the whole blocks in this range. The file keeps
	// its size. The range must be within the file. If the file system does not support this, PunchHole returns
	// ErrUnsupported.
	PunchHole(off, n int64) error

	// SeekData returns the first offset >= off that is not known to be in a hole, or io.EOF if there is none. If holes
	// cannot be detected, it returns off.
	SeekData(off int64) (int64, error)

	// ID returns the ID of the file. Links is 0 if another process has removed the file.
	ID() (FileID, error)

	// Forget removes n bytes, starting at off, from the cache of the operating system, if there is one and the bytes are
	// synced. The next read then returns the contents of the medium.
	Forget(off, n int64)
}

// FileID identifies a file independently of its name. It also contains further information from the same system call.
type FileID struct {
	Dev, Inode uint64
	Links      uint64 // number of names of the file
	Bytes      int64  // size of the file
	Allocated  int64  // bytes that it occupies on the disk
	Changed    int64  // time of the last change of the file or its attributes, in Unix nanoseconds
}

// Same reports whether a and b are the same file.
func (a FileID) Same(b FileID) bool { return a.Dev == b.Dev && a.Inode == b.Inode }

// ErrUnsupported is returned for operations that a file system does not support.
var ErrUnsupported = vfs.ErrUnsupported

// IsNoSpace reports whether err means that the file system or a quota is full.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsLoss reports whether err means that bytes, or the file that contained them, no longer exist or cannot be read from
// the medium.
func IsLoss(err error) bool {
	var no syscall.Errno
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, os.ErrNotExist) ||
		errors.As(err, &no) && isMediumErrno(no)
}

// SyncDir makes the entries of directory dir durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	return errors.Join(err, d.Close())
}

// IsLockHeld reports whether a lock failed because it is already held. Record locks return EAGAIN or EACCES without a
// path, but a file that cannot be created returns an error with a path.
func IsLockHeld(err error) bool {
	var errno syscall.Errno
	if errors.Is(err, syscall.EAGAIN) {
		return true
	}
	if _, ok := errors.AsType[*os.PathError](err); ok {
		return false
	}
	return (errors.As(err, &errno) && errno == syscall.EACCES) || strings.Contains(err.Error(), "lock held by current process")
}
