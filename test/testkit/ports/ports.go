// Package ports gives tests addresses that stay theirs.
package ports

import (
	"net"
	"strconv"
	"syscall"
	"testing"
)

// Reserve is an address (127.0.0.1:PORT) that nobody else gets until the test ends. While nobody listens there
// connections are refused, and whom the test tells the address may listen there, again and again. (A port that was only
// found free may be another process's a moment later.)
func Reserve(t testing.TB) string {
	t.Helper()
	syscall.ForkLock.RLock() // no child may keep it
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	// Linux gives a port that a socket has to no other that asks for any; one that asks for this very port may have it
	// beside this socket if both allow that, as servers do, and none listens yet.
	err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	if err == nil {
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	}
	if err != nil {
		t.Fatal(err)
	}
	at, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(at.(*syscall.SockaddrInet4).Port))
}
