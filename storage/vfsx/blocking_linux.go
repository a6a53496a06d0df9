//go:build (amd64 || arm64) && !purego

package vfsx

import (
	"syscall"
	_ "unsafe" // for linkname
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
func blockingSyscall(trap, a1, a2, a3, a4, a5 uintptr) (uintptr, syscall.Errno) {
	entersyscallblock()
	r, _, errno := syscall.RawSyscall6(trap, a1, a2, a3, a4, a5, 0)
	exitsyscall()
	return r, errno
}
