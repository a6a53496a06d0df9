//go:build !(amd64 || arm64) || purego

package vfsx

import "syscall"

// blockingSyscall makes an ordinary system call.
//
//go:uintptrescapes
func blockingSyscall(trap, a1, a2, a3, a4, a5 uintptr) (uintptr, syscall.Errno) {
	r, _, errno := syscall.Syscall6(trap, a1, a2, a3, a4, a5, 0)
	return r, errno
}
