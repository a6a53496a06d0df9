package rpc

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// socketQueue is the SendQueue of a TCP socket.
type socketQueue struct{ raw syscall.RawConn }

func kernelSendQueue(conn net.Conn) SendQueue {
	if tcp, ok := conn.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			return socketQueue{raw}
		}
	}
	return nil
}

func (q socketQueue) Unacknowledged() (bytes int) {
	_ = q.raw.Control(func(fd uintptr) { // if the socket is closed, the next write says so
		n, err := unix.IoctlGetUint32(int(fd), unix.SIOCOUTQ)
		if err != nil || n == 0 {
			return
		}
		// A connection that was reset still counts its bytes.
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.State != unix.BPF_TCP_CLOSE {
			bytes = int(n)
		}
	})
	return bytes
}

func (q socketQueue) RoundTrip() (shortest time.Duration) {
	_ = q.raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			shortest = time.Duration(min(info.Min_rtt, info.Rtt)) * time.Microsecond // without a sample, Min_rtt is huge
		}
	})
	return shortest
}
