package vfsx

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// OS returns the file system of the operating system.
func OS() FS { return osFS{vfs.Default, newDirectShared(), new(ShortageLog)} }

type osFS struct {
	vfs.FS
	shared *directShared
	*ShortageLog
}

// Unwrap returns the wrapped file system (vfs.FS).
func (o osFS) Unwrap() vfs.FS { return o.FS }

// Lock first touches the file, to wait for a disk that hangs. Pebble would wait while it holds a mutex that all locks of
// the process need. Opening the file instead would release a lock that this process has on it.
func (o osFS) Lock(name string) (io.Closer, error) {
	_ = os.Chtimes(name, time.Time{}, time.Now()) // the file may be missing, and Lock reports other errors
	return o.FS.Lock(name)
}

func (o osFS) CreateFile(name string) (File, error) {
	return o.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// createPrivate creates a file that only its owner can read.
func (o osFS) createPrivate(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	return newOSFile(f, o.shared), nil
}

func (o osFS) OpenFile(name string) (File, error) { return o.open(name, os.O_RDWR) }

func (o osFS) open(name string, flags int) (File, error) {
	f, err := os.OpenFile(name, flags|syscall.O_CLOEXEC, 0o666)
	if err != nil {
		return nil, err
	}
	of := newOSFile(f, o.shared)
	of.readExactly()
	return of, nil
}

// osFile adds the remaining methods of vfs.File to an *os.File. The parts that depend on the operating system are in
// os_*.go. fd is stored, because os.File.Fd is not free.
type osFile struct {
	*os.File
	fd     uintptr
	direct directFile
}

func newOSFile(f *os.File, shared *directShared) *osFile {
	return &osFile{File: f, fd: f.Fd(), direct: directFile{shared: shared}}
}

func (f *osFile) Close() error {
	f.direct.close()
	return f.File.Close()
}

func (f *osFile) Fd() uintptr { return f.fd }

func (f *osFile) Stat() (vfs.FileInfo, error) {
	fi, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return osFileInfo{fi}, nil
}

// osFileInfo does not set the device, because only Pebble can create this type. Pebble never uses these files.
type osFileInfo struct{ os.FileInfo }

func (osFileInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func (f *osFile) SyncTo(int64) (bool, error)   { return true, f.SyncData() }
func (f *osFile) Prefetch(off, n int64) error  { return nil }
func (f *osFile) Preallocate(_, _ int64) error { return nil }

// retryInterrupted repeats fn as long as it is interrupted by a signal.
func retryInterrupted(fn func() error) error {
	for {
		if err := fn(); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// Uncached is an option of Open that drops the file's pages from the page cache, so that a check reads the medium.
type Uncached struct{}
