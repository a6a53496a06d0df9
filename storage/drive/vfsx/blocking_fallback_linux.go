//go:build !(amd64 || arm64) || purego

package vfsx

import (
	"syscall"

	"golang.org/x/sys/unix"
)

//go:uintptrescapes
func blockingSyscall(trap, a1, a2, a3, a4 uintptr) (uintptr, syscall.Errno) {
	r, _, errno := syscall.Syscall6(trap, a1, a2, a3, a4, 0, 0)
	return r, errno
}

func blockingFdatasync(fd int) error { return unix.Fdatasync(fd) }

func blockingPwritev(fd int, bufs [][]byte, off int64) (int, error) {
	return unix.Pwritev(fd, bufs, off)
}

func blockingPreadv(fd int, bufs [][]byte, off int64) (int, error) { return unix.Preadv(fd, bufs, off) }
