package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/cluster/net/pki"
	"cairn/storage/base/errs"
	"cairn/storage/codec/widegcm"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// echoes responds to each message with its head and payload. A head begins with the payload's length.
func echoes(l *Lane) {
	for {
		head, err := l.Next()
		if err != nil {
			return
		}
		p := make([]byte, binary.LittleEndian.Uint32(head))
		if sound, err := l.Fill(p); err != nil || !sound {
			return
		}
		if l.Write(head, p) != nil || l.Flush() != nil {
			return
		}
	}
}

func headOf(p []byte) []byte { return binary.LittleEndian.AppendUint32(nil, uint32(len(p))) }

// laneWorld contains node b with lanes, and everything that node a needs to call it.
type laneWorld struct {
	*world
	server *Server
	client *Client
}

func newLanes(t *testing.T, sc ServerConfig, cc ClientConfig) *laneWorld {
	w := &laneWorld{world: newWorld(t)}
	sc.Self, sc.StoreID = "b", sameStore
	w.server = NewServer(sc)
	w.server.HandleLanes(LaneServices{"echo": echoes, "silence": func(l *Lane) { _, _ = l.Next(); _, _ = l.Next() }})
	done := make(chan error, 1)
	lis := w.listen("b")
	go func() { done <- w.server.Serve(lis) }()
	t.Cleanup(func() { shut(t, w.server, done) })
	cc.Self, cc.Addresses = "a", addresses("b")
	if cc.Dial == nil {
		cc.Dial = w.dial
	}
	w.client = connect(t, cc)
	return w
}

func (w *laneWorld) open(t *testing.T, service string, owes func() bool) *Lane {
	t.Helper()
	l, err := w.client.Lane(t.Context(), "b", service, owes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func never() bool { return false }

// All bytes are returned unchanged, with and without TLS, even after the key was replaced.
func TestLane(t *testing.T) {
	for _, name := range []string{"TLS", "plaintext"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var ca *pki.CA
				if name == "TLS" {
					ca = newCA(t, storeID)
				}
				w := newLanes(t, ServerConfig{Identity: identity(t, ca, "b", time.Now())}, ClientConfig{Identity: identity(t, ca, "a", time.Now())})
				l := w.open(t, "echo", never)
				if l.Peer.Node != "b" || (l.out.secret != nil) != (name == "TLS") {
					t.Errorf("%+v, sealed: %v", l.Peer, l.out.secret != nil)
				}
				rnd := rand.NewChaCha8([32]byte{1})
				for _, size := range []int{0, 1, 4 << 10, 16 << 10, LanePieceBytes - 1, LanePieceBytes, LanePieceBytes + 1, 350_000, 5 << 20, 3} {
					p := make([]byte, size)
					_, _ = rnd.Read(p)
					written := make(chan error, 1)
					go func() { written <- errors.Join(l.Write(headOf(p), p), l.Flush()) }()
					head, err := l.Next()
					if err != nil || !bytes.Equal(head, headOf(p)) {
						t.Fatalf("%d bytes: %v, %v", size, head, err)
					}
					got := make([]byte, size)
					if sound, err := l.Fill(got); err != nil || !sound || !bytes.Equal(got, p) {
						t.Fatalf("%d bytes: sound %v, %v", size, sound, err)
					}
					if err := <-written; err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}

// Both ends replace the key after the same message part, and no nonce is used twice with the same key.
func TestLaneKeys(t *testing.T) {
	var out, in sealer
	secret := bytes.Repeat([]byte{7}, secretBytes)
	if out.begin(secret) != nil || in.begin(secret) != nil {
		t.Fatal("no key")
	}
	out.count, in.count = sealKeyPieces-2, sealKeyPieces-2
	before := out.aead
	piece := []byte("piece")
	for i := range 4 {
		sealed, err := out.seal(nil, piece, []byte{1})
		if err != nil {
			t.Fatal(err)
		}
		place := make([]byte, len(piece))
		if sound, err := in.open(place, sealed, []byte{1}); err != nil || !sound || !bytes.Equal(place, piece) {
			t.Errorf("piece %d: %v %v", i, sound, err)
		}
		if sound, _ := in.open(place, sealed, []byte{1}); sound {
			t.Error("a piece was taken twice")
		}
		in.count--
	}
	if out.aead == before {
		t.Error("the key was not changed")
	}
}

// flipping damages one byte of a large write on request.
type flipping struct {
	net.Conn
	at *atomic.Int64 // distance from the end of the write; 0: none
}

func (f flipping) Write(p []byte) (int, error) {
	if at := int(f.at.Load()); at != 0 && len(p) > at {
		p = bytes.Clone(p)
		p[len(p)-at] ^= 1
	}
	return f.Conn.Write(p)
}

// A changed bit is detected, both in a payload (the lane continues) and in a head (the lane ends).
func TestLaneIsDamaged(t *testing.T) {
	for _, secrets := range [][]byte{nil, bytes.Repeat([]byte{3}, 2*secretBytes)} {
		a, b := net.Pipe()
		var at atomic.Int64
		from, err := newLane(flipping{a, &at}, secrets, true, widegcm.NewGuard())
		if err != nil {
			t.Fatal(err)
		}
		to, err := NewLane(b, secrets, false)
		if err != nil {
			t.Fatal(err)
		}
		payload := make([]byte, 100_000)
		got := make([]byte, len(payload))
		for _, damage := range []int64{0, 50_000, 3, 0} {
			at.Store(damage)
			written := make(chan error, 1)
			go func() { written <- errors.Join(from.Write([]byte{1}, payload), from.Flush()) }()
			if _, err := to.Next(); err != nil {
				t.Fatal(err)
			}
			if sound, err := to.Fill(got); err != nil || sound != (damage == 0) {
				t.Errorf("damage %d: sound %v, %v", damage, sound, err)
			}
			if err := <-written; err != nil {
				t.Fatal(err)
			}
		}
		at.Store(1)
		go func() { _, _ = from.Write([]byte("a head without payload")), from.Flush() }()
		if _, err := to.Next(); !errs.Is(err, errs.Unavailable) {
			t.Errorf("a damaged head: %v", err)
		}
		from.Close()
		to.Close()
	}
}

// A peer that stops in the middle of a message is disconnected after laneStall. An idle peer is not.
func TestLaneStalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newLanes(t, ServerConfig{}, ClientConfig{})
		l := w.open(t, "echo", never)
		time.Sleep(time.Minute)
		p := make([]byte, laneBuffer+LanePieceBytes)
		if err := l.Write(headOf(p), p); err != nil { // data that does not fit into the buffer is sent
			t.Fatal(err)
		}
		start := time.Now()
		if _, err := l.Next(); err != io.EOF && err == nil {
			t.Error("an answer to half a message")
		}
		if took := time.Since(start); took > laneStall+time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// If a node stops responding, this is detected while a response is outstanding, as on other connections, although a
// drive may take some time.
func TestLaneToSilentNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newLanes(t, ServerConfig{}, ClientConfig{})
		mustConn(t, w.client, "b", Bulk)
		synctest.Wait()
		l := w.open(t, "silence", func() bool { return true })
		if l.Write([]byte("?")) != nil || l.Flush() != nil {
			t.Fatal("it can't be written to")
		}
		go func() { _, _ = l.Next() }()
		time.Sleep(4 * time.Second)
		if l.closed.Load() {
			t.Error("closed while the node lives")
		}
		w.hole("b", true)
		start := time.Now()
		for !l.closed.Load() && time.Since(start) < time.Minute {
			time.Sleep(50 * time.Millisecond)
		}
		if took := time.Since(start); took > 4*time.Second {
			t.Errorf("found after %v", took)
		}
	})
}

// A node that gets no other connection gets no lane either.
func TestLaneRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var out atomic.Bool
		admit := func(topology.NodeID) error {
			if out.Load() {
				return errs.New(errs.Foreign, "", "", "removed")
			}
			return nil
		}
		w := newLanes(t, ServerConfig{Admit: admit}, ClientConfig{})
		l := w.open(t, "echo", never)
		synctest.Wait() // or the server may already reject the message that names the service
		out.Store(true)
		if err := errors.Join(l.Write(headOf(nil)), l.Flush()); err != nil {
			t.Errorf("the lane should be open until the next message arrives: %v", err)
		}
		if _, err := l.Next(); err == nil {
			t.Error("a node that was removed is answered")
		}
		if _, err := w.client.Lane(t.Context(), "b", "echo", never); err == nil {
			t.Error("a node that was removed gets a lane")
		}
		out.Store(false)
		l = w.open(t, "echo", never)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		w.server.Stop(ctx)
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the server stopped after %v", took)
		}
		if _, err := l.Next(); err == nil {
			t.Error("an answer of a node that stopped")
		}
	})
}

// A lane that was opened with a certificate of another authority than the node's current one ends as other connections
// do.
func TestLaneOfAnOlderAuthority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ca := replaceCA(t)
		var mine atomic.Pointer[pki.Identity]
		mine.Store(ca.nodes["old"]["a"])
		w := newLanes(t, ServerConfig{Identity: func() *pki.Identity { return ca.nodes["old"]["b"] }}, ClientConfig{Identity: mine.Load})
		l := w.open(t, "echo", never)
		if err := w.client.Refresh(t.Context(), false); err != nil || l.closed.Load() {
			t.Errorf("without a reason: %v, closed: %v", err, l.closed.Load())
		}
		mine.Store(ca.nodes["new"]["a"])
		if err := w.client.Refresh(t.Context(), false); err != nil || !l.closed.Load() {
			t.Errorf("%v, closed: %v", err, l.closed.Load())
		}
	})
}
