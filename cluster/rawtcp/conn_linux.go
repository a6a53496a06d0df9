//go:build !race

package rawtcp

import (
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// callMax limits the bytes of one system call, because the garbage collector must wait for its end.
const callMax = 1 << 20

// Wrap returns a replacement for c if it is a *net.TCPConn, and otherwise c.
func Wrap(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &conn{TCPConn: tcp, raw: raw}
	w.in.try, w.out.try = w.in.read, w.out.write
	return w
}

type conn struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the state of one Read or Write. It is reused, so that a call allocates nothing.
type transfer struct {
	busy  atomic.Bool           // a call owns the other fields; concurrent calls go through package net
	try   func(fd uintptr) bool // false means that it must be called again when the socket is ready
	rest  []byte
	errno syscall.Errno
}

func (c *conn) Read(p []byte) (int, error) {
	t := &c.in
	if len(p) == 0 || t.busy.Swap(true) {
		return c.TCPConn.Read(p)
	}
	t.rest = p
	n, err := c.finish(t, "read", len(p), c.raw.Read(t.try))
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	t := &c.out
	if len(p) == 0 || t.busy.Swap(true) {
		return c.TCPConn.Write(p)
	}
	t.rest = p
	return c.finish(t, "write", len(p), c.raw.Write(t.try))
}

// finish releases t, and returns the result that package net would return. err is the error of waiting for the socket.
func (c *conn) finish(t *transfer, op string, length int, err error) (int, error) {
	n, errno := length-len(t.rest), t.errno
	t.rest, t.errno = nil, 0
	t.busy.Store(false)
	if errno != 0 {
		return n, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
	}
	if waiting, ok := err.(*net.OpError); ok {
		waiting.Op = op
	}
	return n, err
}

func (t *transfer) read(fd uintptr) bool { return t.call(unix.SYS_READ, fd) }

func (t *transfer) write(fd uintptr) bool {
	for len(t.rest) > 0 && t.errno == 0 {
		if !t.call(unix.SYS_WRITE, fd) {
			return false
		}
	}
	return true
}

// call transfers a part of rest or sets errno. It returns false if the socket is not ready.
func (t *transfer) call(trap, fd uintptr) bool {
	for {
		n, _, errno := unix.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&t.rest[0])), uintptr(min(len(t.rest), callMax)))
		switch errno {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			return false
		case 0:
			t.rest = t.rest[n:]
		}
		t.errno = errno
		return true
	}
}
