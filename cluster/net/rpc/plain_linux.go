package rpc

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

var _ fileSender = socketQueue{}

func (q socketQueue) sendFile(f *os.File, off int64, n int) (sent int, err error) {
	for {
		more, err := q.sendWhatFits(f, off+int64(sent), n-sent)
		if sent += more; !errors.Is(err, unix.EAGAIN) {
			return sent, err
		}
		if err := q.raw.Write(writable); err != nil {
			return sent, err
		}
	}
}

// sendWhatFits returns EAGAIN when the socket is full. It uses a duplicate of the socket, because closing a connection
// waits for all calls on the original, and sendfile may wait for a disk forever.
func (q socketQueue) sendWhatFits(f *os.File, off int64, n int) (sent int, err error) {
	var socket int
	if closed := q.raw.Control(func(fd uintptr) { socket, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }); closed != nil {
		return 0, closed
	}
	if err != nil {
		return 0, os.NewSyscallError("dup", err)
	}
	defer func() { _ = unix.Close(socket) }() // the original reports the errors of the connection
	for sent < n {
		more, err := unix.Sendfile(socket, int(f.Fd()), &off, n-sent)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return sent, os.NewSyscallError("sendfile", err)
		case more == 0:
			return sent, io.ErrUnexpectedEOF
		default:
			sent += more
		}
	}
	return sent, nil
}

// writable reports whether a write to the socket would succeed or fail without waiting.
func writable(socket uintptr) bool {
	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(socket), Events: unix.POLLOUT}}, 0)
	return ready > 0 || err != nil
}

func (q socketQueue) shutdown() {
	_ = q.raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) }) // it fails if the connection has ended
}
