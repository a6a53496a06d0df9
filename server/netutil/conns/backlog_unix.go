//go:build unix

package conns

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasBacklog reports whether the system has connections for l that were not accepted yet.
func hasBacklog(l net.Listener) (waiting bool) {
	socket, ok := l.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(fds, 0)
		waiting = err == unix.EINTR || err == nil && fds[0].Revents&unix.POLLIN != 0 // after a signal, the caller asks again
	})
	return err == nil && waiting
}
