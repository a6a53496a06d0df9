//go:build unix

package conns

import "syscall"

// FilesMax returns how many files and connections the process may have open at the same time, or 0 if that is unknown.
// The Go runtime has raised the soft limit to the hard one before main starts.
func FilesMax() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 0
	}
	return int(min(uint64(l.Cur), 1<<30))
}
