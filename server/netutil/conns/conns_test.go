package conns

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"cairn/test/testkit/bubble"
)

// script is a listener whose Accept returns what a test sends to it, with the address that comes with it.
type script chan any

func (s script) Accept() (net.Conn, error) {
	switch v := (<-s).(type) {
	case net.Conn:
		return v, nil
	case error:
		return nil, v
	}
	return nil, net.ErrClosed
}

func (s script) Close() error   { return nil }
func (s script) Addr() net.Addr { return &net.TCPAddr{} }

type from struct {
	net.Conn
	ip string
}

func (f from) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(f.ip), Port: 1} }

// peer is the client's end and the server's end of a connection.
type peer struct {
	t      *testing.T
	client net.Conn
	server net.Conn
}

// open reports whether the connection was not closed.
func (p peer) open() bool {
	p.client.SetReadDeadline(time.Now().Add(time.Millisecond))
	_, err := p.client.Read(make([]byte, 1))
	p.client.SetReadDeadline(time.Time{})
	return err != io.EOF
}

func connect(t *testing.T, s script, l *Listener, ip string) peer {
	t.Helper()
	a, b := net.Pipe()
	s <- from{b, ip}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return peer{t, a, c}
}

// TestLimit: at the limit, idle connections are closed first, then the slowest ones of the client with the most
// connections. Those of another client stay open.
func TestLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := make(script, 1)
		l := Limit(s, 4, "test", slog.New(slog.DiscardHandler))
		var mine []peer
		for range 3 {
			p := connect(t, s, l, "192.0.2.1")
			l.Busy(p.server, true)
			mine = append(mine, p)
		}
		other := connect(t, s, l, "192.0.2.9")
		l.Busy(other.server, true)
		l.Busy(mine[1].server, false)
		if !l.Dense() {
			t.Error("a full listener is not dense")
		}
		next := connect(t, s, l, "192.0.2.1")
		l.Busy(next.server, true)
		if mine[1].open() || !mine[0].open() || !mine[2].open() || !other.open() || !next.open() {
			t.Error("the idle connection did not make room")
		}
		// All of them have requests now, and one transfers data.
		go io.Copy(io.Discard, mine[0].client)
		go io.Copy(io.Discard, next.client)
		for range 20 {
			mine[0].server.Write(make([]byte, 1000))
			next.server.Write(make([]byte, 1000))
			time.Sleep(time.Second)
		}
		last := connect(t, s, l, "192.0.2.1")
		if mine[2].open() || !other.open() || !last.open() {
			t.Error("it was not the slowest connection of the client with most that made room")
		}
		if n := l.n.Load(); n != 4 {
			t.Errorf("%d connections counted", n)
		}
		for _, p := range []peer{mine[0], other, next, last} {
			p.server.Close()
			p.server.Close()
		}
		if len(l.mu.open) != 0 || len(l.mu.hosts) != 0 || l.n.Load() != 0 {
			t.Errorf("%d connections, %d clients left", len(l.mu.open), len(l.mu.hosts))
		}
		synctest.Wait()
	})
}

// TestNoDescriptors: without descriptors, the listener waits, closes idle connections and continues. ENOBUFS and ENOMEM
// must not end the server.
func TestNoDescriptors(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := make(script, 8)
		l := Limit(s, 100, "test", slog.New(slog.DiscardHandler))
		idle := connect(t, s, l, "192.0.2.1")
		busy := connect(t, s, l, "192.0.2.1")
		l.Busy(busy.server, true)
		for _, err := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM} {
			s <- &net.OpError{Op: "accept", Err: err}
		}
		began := time.Now()
		p := connect(t, s, l, "192.0.2.1")
		if took := time.Since(began); took != 4*starvedPause {
			t.Errorf("four failures took %v: it spins, or gives up", took)
		}
		if idle.open() || !busy.open() || !p.open() {
			t.Error("the idle connection should make room, and no other")
		}
		s <- net.ErrClosed
		if _, err := l.Accept(); err == nil {
			t.Error("the end of the listener was swallowed")
		}
	})
}

func TestShare(t *testing.T) {
	for _, c := range []struct {
		limit, drives, clients int
		want                   FileLimits
	}{
		{0, 6, 5120, FileLimits{0, 5120, 256, 1024, 1024, false}},
		{1 << 20, 6, 5120, FileLimits{1 << 20, 5120, 256, 1024, 1 << 16, false}},
		{20000, 6, 5120, FileLimits{20000, 5120, 256, 1024, 3856, false}},
		{12800, 6, 5120, FileLimits{12800, 5120, 256, 768, 1024, false}},
		{8192, 6, 5120, FileLimits{8192, 2048, 256, 512, 1024, true}},
		{1024, 1, 5120, FileLimits{1024, 256, 32, 32, 1024, true}},
	} {
		if got := DivideFileLimit(c.limit, c.drives, c.clients); got != c.want {
			t.Errorf("%d files, %d drives: %+v, want %+v", c.limit, c.drives, got, c.want)
		}
	}
	if n := RecommendedFileLimit(6, 5120); DivideFileLimit(n, 6, 5120).Short || !DivideFileLimit(n-1, 6, 5120).Short {
		t.Error("what is wanted is not what is enough")
	}
}

// TestHold: data that is written between Hold and Release arrives completely and in order, regardless of its size, and
// in one piece if it is small.
func TestHold(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()
	l := Limit(inner, 10, "test", slog.New(slog.DiscardHandler))
	for _, sizes := range [][]int{{4096, 400}, {4096}, {4096, 62000, 300}, {heldMax}, {heldMax, 1}, {1, heldMax, 1}, {}} {
		client, err := net.Dial("tcp", inner.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		raw, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		c := raw.(*conn)
		c.Hold()
		var want []byte
		for i, n := range sizes {
			piece := bytes.Repeat([]byte{byte('a' + i)}, n)
			want = append(want, piece...)
			if m, err := c.Write(piece); m != n || err != nil {
				t.Errorf("%v: Write: %d, %v", sizes, m, err)
			}
			clear(piece) // it belongs to net/http again
		}
		if err := c.Release(); err != nil {
			t.Error(err)
		}
		if moved := c.moved.Load(); moved != int64(len(want)) {
			t.Errorf("%v: %d bytes moved", sizes, moved)
		}
		c.Write([]byte("."))
		c.Close()
		if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, append(want, '.')) {
			t.Errorf("%v: %d bytes arrived, %v", sizes, len(got), err)
		}
		client.Close()
	}
}

// recording is a connection that keeps what is written.
type recording struct {
	net.Conn
	got []byte
}

func (r *recording) Write(p []byte) (int, error) {
	r.got = append(r.got, p...)
	return len(p), nil
}

func TestCollectSendsEverythingWithTheLastWrite(t *testing.T) {
	const record, records = 16 << 10, 20
	var peer recording
	c := &conn{Conn: &peer, l: &Listener{}}
	c.Collect(records*record - 100)
	var want []byte
	sends := 0
	for i := range records {
		before := len(peer.got)
		want = append(want, bytes.Repeat([]byte{byte(i)}, record)...)
		if n, err := c.Write(want[i*record:]); n != record || err != nil {
			t.Fatalf("wrote %d bytes: %v", n, err)
		}
		if len(peer.got) > before {
			sends++
		}
	}
	if sends != 3 || !bytes.Equal(peer.got, want) {
		t.Errorf("%d sends with %d bytes before Release, want 3 with all %d in order", sends, len(peer.got), len(want))
	}
	if err := c.Release(); err != nil || len(peer.got) != len(want) {
		t.Errorf("Release returned %v, and %d bytes have arrived, want %d", err, len(peer.got), len(want))
	}
}
