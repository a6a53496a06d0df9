//go:build (amd64 || arm64) && !purego

package vfsx

import (
	"syscall"
	"unsafe"
)

// The runtime keeps both functions and their signatures for this use: see go.dev/issue/67401. If a Go version ends
// that, the link fails, and the build tag purego selects ordinary system calls.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blockingSyscall makes a system call that will wait for a disk. Other goroutines get the core immediately. After an
// ordinary call, they wait until the runtime's monitor thread notices, which then polls every 20 µs.
//
//go:nosplit
//go:norace
//go:uintptrescapes
func blockingSyscall(trap, a1, a2, a3, a4 uintptr) (uintptr, syscall.Errno) {
	entersyscallblock()
	r, _, errno := syscall.RawSyscall6(trap, a1, a2, a3, a4, 0, 0)
	exitsyscall()
	return r, errno
}

func blockingFdatasync(fd int) error {
	if _, errno := blockingSyscall(syscall.SYS_FDATASYNC, uintptr(fd), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

func blockingPwritev(fd int, bufs [][]byte, off int64) (int, error) {
	return blockingTransfer(syscall.SYS_PWRITEV, fd, bufs, off)
}

func blockingPreadv(fd int, bufs [][]byte, off int64) (int, error) {
	return blockingTransfer(syscall.SYS_PREADV, fd, bufs, off)
}

// blockingTransfer needs at least one buffer that is not empty.
func blockingTransfer(trap uintptr, fd int, bufs [][]byte, off int64) (int, error) {
	vector := vectorOf(bufs)
	n, errno := blockingSyscall(trap, uintptr(fd), uintptr(unsafe.Pointer(&vector[0])), uintptr(len(vector)), uintptr(off))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
