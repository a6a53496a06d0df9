package conns

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnsent makes writes wait while the kernel has this many bytes that it cannot send yet.
func limitUnsent(c net.Conn, bytes int) {
	withSocket(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
}

// receiveBufferBytes returns how much memory the kernel may use for unread data, or 0 if that is unknown.
func receiveBufferBytes(c net.Conn) (bytes int) {
	withSocket(c, func(fd int) { bytes, _ = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF) })
	return bytes
}

// fixReceiveBuffer sets that memory, and ends its automatic growth. The kernel doubles the value that it is given,
// which is at most net.core.rmem_max.
func fixReceiveBuffer(c net.Conn, bytes int) {
	withSocket(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bytes/2) })
}

// lockReceiveBuffer ends or resumes that growth at the present size, and reports whether it could. That needs Linux 5.14.
func lockReceiveBuffer(c net.Conn, locked bool) (ok bool) {
	flags := 0
	if locked {
		flags = unix.SOCK_RCVBUF_LOCK
	}
	withSocket(c, func(fd int) { ok = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, flags) == nil })
	return ok
}

// silentFor returns the age of a connection whose client has sent nothing yet, and otherwise 0.
func silentFor(c net.Conn) (age time.Duration) {
	withSocket(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Bytes_received == 0 {
			age = time.Duration(info.Last_data_recv) * time.Millisecond
		}
	})
	return age
}

// withSocket calls fn, unless the connection has no socket or is closed.
func withSocket(c net.Conn, fn func(fd int)) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { fn(int(fd)) })
	}
}
