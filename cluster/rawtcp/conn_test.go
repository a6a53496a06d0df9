package rawtcp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// pair returns both ends of a connection on the loopback interface.
func pair(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	if far, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near, far
}

// beyondBuffers is more than the kernel buffers for a connection whose receiver has not read anything.
const beyondBuffers = 24 << 20

// Callers such as net/http decide by the type, operation and cause of an error.
func TestSameResultsAsPackageNet(t *testing.T) {
	read := func(c net.Conn) (int, error) { return c.Read(make([]byte, 8)) }
	write := func(c net.Conn) (int, error) { return c.Write([]byte("x")) }
	reset := func(far *net.TCPConn) { _ = far.SetLinger(0); far.Close() }
	soon := func() time.Time { return time.Now().Add(5 * time.Millisecond) }
	cases := map[string]func(c net.Conn, far *net.TCPConn) (int, error){
		"short read":        func(c net.Conn, far *net.TCPConn) (int, error) { _, _ = write(far); return read(c) },
		"empty read":        func(c net.Conn, _ *net.TCPConn) (int, error) { return c.Read(nil) },
		"empty write":       func(c net.Conn, _ *net.TCPConn) (int, error) { return c.Write(nil) },
		"end":               func(c net.Conn, far *net.TCPConn) (int, error) { far.Close(); return read(c) },
		"reset":             func(c net.Conn, far *net.TCPConn) (int, error) { reset(far); return read(c) },
		"write after reset": func(c net.Conn, far *net.TCPConn) (int, error) { reset(far); _, _ = read(c); return write(c) },
		"read after close":  func(c net.Conn, _ *net.TCPConn) (int, error) { c.Close(); return read(c) },
		"write after close": func(c net.Conn, _ *net.TCPConn) (int, error) { c.Close(); return write(c) },
		"read deadline":     func(c net.Conn, _ *net.TCPConn) (int, error) { _ = c.SetDeadline(soon()); return read(c) },
		"past deadline":     func(c net.Conn, _ *net.TCPConn) (int, error) { _ = c.SetDeadline(time.Unix(1, 0)); return write(c) },
		"close while waiting": func(c net.Conn, _ *net.TCPConn) (int, error) {
			time.AfterFunc(time.Until(soon()), func() { c.Close() })
			return read(c)
		},
		"read after a deadline": func(c net.Conn, far *net.TCPConn) (int, error) {
			_ = c.SetDeadline(soon())
			_, _ = read(c)
			_ = c.SetDeadline(time.Time{})
			_, _ = write(far)
			return read(c)
		},
		"end after a reset": func(c net.Conn, far *net.TCPConn) (int, error) { reset(far); _, _ = read(c); return read(c) },
	}
	for name, run := range cases {
		result := func(wrap func(net.Conn) net.Conn) string {
			near, far := pair(t)
			addresses := strings.NewReplacer(near.LocalAddr().String(), "near", near.RemoteAddr().String(), "far")
			n, err := run(wrap(near), far)
			return addresses.Replace(fmt.Sprintf("%d, %T: %[2]v, %T", n, err, errors.Unwrap(err)))
		}
		if got, want := result(Wrap), result(func(c net.Conn) net.Conn { return c }); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestInterruptedWriteCountsItsBytes(t *testing.T) {
	near, far := pair(t)
	c := Wrap(near)
	go func() {
		_, _ = far.Read(make([]byte, 1))
		_ = c.SetWriteDeadline(time.Now())
	}()
	n, err := c.Write(make([]byte, beyondBuffers))
	c.Close()
	if rest, _ := io.Copy(io.Discard, far); err == nil || int64(n) != 1+rest {
		t.Errorf("Write returned %d, %v; %d bytes arrived", n, err, 1+rest)
	}
}

func TestConcurrentWritesDoNotMix(t *testing.T) {
	const writers, length = 4, beyondBuffers / 4
	near, far := pair(t)
	c := Wrap(near)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer c.Close()
	for i := range writers {
		wg.Go(func() {
			if n, err := c.Write(bytes.Repeat([]byte{byte(i)}, length)); n != length || err != nil {
				t.Errorf("Write returned %d, %v", n, err)
			}
		})
	}
	seen, got := map[byte]bool{}, make([]byte, length)
	for range writers {
		if _, err := io.ReadFull(Wrap(far), got); err != nil || bytes.Count(got, got[:1]) != length || seen[got[0]] {
			t.Fatalf("a message is mixed, repeated or incomplete (error: %v)", err)
		}
		seen[got[0]] = true
	}
	wg.Wait()
}

func TestNoAllocations(t *testing.T) {
	near, far := pair(t)
	from, to, p := Wrap(near), Wrap(far), make([]byte, 1)
	if n := testing.AllocsPerRun(100, func() { _, _ = from.Write(p); _, _ = to.Read(p) }); n != 0 {
		t.Errorf("%v allocations for a write and a read", n)
	}
}
