package vfsx

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// iovMax is the maximum number of buffers in one pwritev (UIO_MAXIOV).
const iovMax = 1024

// isMediumErrno reports whether an error means that data on the medium is lost: a block cannot be read (EIO, ENODATA),
// its protection information is wrong (EILSEQ), or the file system has detected a wrong checksum or structure (EBADMSG,
// EUCLEAN).
func isMediumErrno(no syscall.Errno) bool {
	switch no {
	case unix.EIO, unix.ENODATA, unix.EILSEQ, unix.EBADMSG, unix.EUCLEAN:
		return true
	}
	return false
}

// StatID is called before every acknowledgment. So it uses one system call and creates no FileInfo.
func (osFS) StatID(name string) (FileID, error) {
	var st unix.Stat_t
	if err := retryInterrupted(func() error { return unix.Stat(name, &st) }); err != nil {
		return FileID{}, &os.PathError{Op: "stat", Path: name, Err: err}
	}
	return fileID(&st), nil
}

// readExactly makes the kernel read only the requested data, because the following data belongs to other objects.
// Sequential readers request large amounts at a time.
func (f *osFile) readExactly() {
	_ = unix.Fadvise(int(f.fd), 0, 0, unix.FADV_RANDOM) // this is only advice
}

func (f *osFile) ownDescriptor() (*os.File, error) {
	fd, err := unix.FcntlInt(f.fd, unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "dup", Path: f.Name(), Err: err}
	}
	return os.NewFile(uintptr(fd), f.Name()), nil
}

func (f *osFile) Forget(off, n int64) {
	_ = unix.Fadvise(int(f.fd), off, n, unix.FADV_DONTNEED) // this is only advice
}

// Apply implements vfs.OpenOption.
func (Uncached) Apply(f vfs.File) {
	if fd := f.Fd(); fd != vfs.InvalidFd {
		_ = unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) // this is only advice
	}
}

func (f *osFile) ID() (FileID, error) {
	var st unix.Stat_t
	if err := retryInterrupted(func() error { return unix.Fstat(int(f.fd), &st) }); err != nil {
		return FileID{}, &os.PathError{Op: "stat", Path: f.Name(), Err: err}
	}
	return fileID(&st), nil
}

func fileID(st *unix.Stat_t) FileID {
	return FileID{Dev: uint64(st.Dev), Inode: st.Ino, Links: uint64(st.Nlink), Bytes: st.Size, Allocated: st.Blocks * 512, Changed: st.Ctim.Nano()}
}

func (f *osFile) WriteV(off int64, bufs [][]byte) (written int64, err error) {
	if total := totalBytes(bufs); bypassesCache(off, total) {
		written, err = f.writeDirect(off, bufs, total)
		if err != nil || written == total {
			return written, err
		}
		for left := written; left > 0; {
			n := min(left, int64(len(bufs[0])))
			bufs, left = skip(bufs, int(n)), left-n
		}
	}
	n, err := f.writeBuffered(off+written, bufs)
	return written + n, err
}

func (f *osFile) writeBuffered(off int64, bufs [][]byte) (written int64, err error) {
	for len(bufs) > 0 {
		n, err := unix.Pwritev(int(f.fd), bufs[:min(len(bufs), iovMax)], off+written)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err == nil && n == 0 && !allEmpty(bufs) {
			err = io.ErrShortWrite
		}
		if err != nil {
			return written, &os.PathError{Op: "writev", Path: f.Name(), Err: err}
		}
		written += int64(n)
		bufs = skip(bufs, n)
	}
	return written, nil
}

// skip removes the first n bytes from bufs without modifying bufs itself.
func skip(bufs [][]byte, n int) [][]byte {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if n > 0 {
		bufs = append([][]byte{bufs[0][n:]}, bufs[1:]...)
	}
	return bufs
}

func allEmpty(bufs [][]byte) bool {
	for _, b := range bufs {
		if len(b) > 0 {
			return false
		}
	}
	return true
}

func (f *osFile) PunchHole(off, n int64) error {
	err := retryInterrupted(func() error {
		return unix.Fallocate(int(f.fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	})
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return ErrUnsupported
	}
	if err != nil {
		return &os.PathError{Op: "punch hole", Path: f.Name(), Err: err}
	}
	return nil
}

func (f *osFile) SeekData(off int64) (int64, error) {
	// This changes the file position, which is not used: all I/O specifies its offset.
	at, err := unix.Seek(int(f.fd), off, unix.SEEK_DATA)
	switch {
	case err == nil:
		return at, nil
	case errors.Is(err, unix.ENXIO):
		return 0, io.EOF
	}
	// The call only saves reads, and these report real damage. Some file systems lack it, and SMB shares fail with EIO if a
	// file has several holes.
	return off, nil
}

func (f *osFile) SyncData() error {
	if err := fdatasync(f.fd); err != nil {
		return &os.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
	}
	return nil
}

func fdatasync(fd uintptr) error {
	return retryInterrupted(func() error { return blockingFdatasync(int(fd)) })
}

// syncData is f.SyncData for a file that Pebble's file system has opened, such as the Raft log.
func syncData(f vfs.File) error {
	if f.Fd() == vfs.InvalidFd {
		return f.SyncData()
	}
	defer runtime.KeepAlive(f)
	return fdatasync(f.Fd())
}

// Pin returns the path of the directory among the open files of this process. It refers to the directory even after the
// directory was moved or its disk was unmounted.
func (o osFS) Pin(dir string) (alias string, handle any, err error) {
	f, err := os.Open(dir)
	if err != nil {
		return "", nil, err
	}
	alias = fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	var st unix.Stat_t
	err = retryInterrupted(func() error { return unix.Fstat(int(f.Fd()), &st) })
	if there, e := o.StatID(alias); err != nil || e != nil || !there.Same(fileID(&st)) { // /proc is not mounted
		return "", nil, errors.Join(err, f.Close())
	}
	return alias, f, nil
}

// isOwn reports whether a file belongs to the user of this process.
func isOwn(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(st.Uid) == os.Geteuid()
}
