//go:build !(amd64 || arm64) || purego

package vfsx

import "golang.org/x/sys/unix"

func blockingFdatasync(fd int) error { return unix.Fdatasync(fd) }

func blockingPwritev(fd int, bufs [][]byte, off int64) (int, error) {
	return unix.Pwritev(fd, bufs, off)
}

func blockingPreadv(fd int, bufs [][]byte, off int64) (int, error) { return unix.Preadv(fd, bufs, off) }
