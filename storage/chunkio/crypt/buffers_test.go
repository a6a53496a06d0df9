package crypt

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// lateDigest looks at its bytes as late as it may, so it gets wrong ones if a buffer is reused too early.
type lateDigest struct {
	queue [][]byte
	added int64
	got   []byte
}

func (d *lateDigest) Add(p []byte) int64 {
	d.queue, d.added = append(d.queue, p), d.added+int64(len(p))
	return d.added
}

func (d *lateDigest) Settle(n int64) {
	for len(d.queue) > 0 && int64(len(d.got)) < n {
		d.got, d.queue = append(d.got, d.queue[0]...), d.queue[1:]
	}
}

func (d *lateDigest) Drop() { d.queue = nil }

// pacedBody returns pieces of random length. In the range slow, it returns 1000 bytes after each pause.
type pacedBody struct {
	rnd   *rand.Rand
	data  []byte
	at    int
	slow  [2]int
	pause time.Duration
}

func (b *pacedBody) Read(p []byte) (int, error) {
	if b.at == len(b.data) {
		return 0, io.EOF
	}
	n := 1 + b.rnd.IntN(300_000)
	if b.at < b.slow[0] {
		n = min(n, b.slow[0]-b.at)
	} else if b.at < b.slow[1] {
		time.Sleep(b.pause)
		n = 1000
	}
	n = copy(p[:min(n, len(p))], b.data[b.at:])
	b.at += n
	return n, nil
}

// Bodies arrive intact at the drives, Tee and Digest, whichever buffers are available and
// however their speed changes, and that all buffers are released.
func TestWideBuffersKeepBodiesIntact(t *testing.T) {
	tier.CI(t)
	rnd := rand.New(rand.NewPCG(seed.Of(t), 2))
	all := make([]byte, 4<<20+opened)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(all)
	bubble.Test(t, func(t *testing.T) {
		for _, size := range []int{wideMin - 1, wideMin, 64 * opened, wideBytes, wideBytes + 1, wideBytes + paceBytes + 1, len(all)} {
			for _, wides := range []int64{0, 1, 24} {
				for _, pause := range []time.Duration{0, 20 * time.Millisecond, 100 * time.Millisecond} {
					data, from := all[:size], rnd.IntN(size)
					c := New(newFake(rnd), wides*wideBytes)
					plane, digest := c.With(NewKey(), []*RecoveryKey{nil, {}}[rnd.IntN(2)]), &lateDigest{}
					var teed []byte
					refs, err := plane.Write(t.Context(), chunkio.WriteRequest{
						Size: int64(size), Digest: digest, Body: &pacedBody{rnd: rnd, data: data, slow: [2]int{from, from + 200_000}, pause: pause},
						Tee: func(p []byte) {
							teed = append(teed, p...)
							if n := c.buffers.wides.Load(); n > min(wides, 1+heldWideMax) {
								t.Errorf("%d wide buffers are in use, of %d", n, wides)
							}
						},
					})
					var got bytes.Buffer
					if err == nil {
						err = plane.Read(t.Context(), &got, storage.Owner{}, refs, 0, int64(size))
					}
					if err != nil || !bytes.Equal(got.Bytes(), data) || !bytes.Equal(teed, data) || !bytes.Equal(digest.got, data) {
						t.Fatalf("%d bytes, %d wide buffers, pauses of %v from %d: wrong bytes, or %v", size, wides, pause, from, err)
					}
					if held, wides := c.buffers.held.Load(), c.buffers.wides.Load(); held != 0 || wides != 0 {
						t.Fatalf("%d narrow and %d wide buffers are still counted", held, wides)
					}
				}
			}
		}
	})
}

// TestTeeGetsWholeChunks checks that Tee gets a fast body in pieces of 16 signed chunks. Otherwise, their hashes are
// computed one after the other.
func TestTeeGetsWholeChunks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var got []int
		req := chunkio.WriteRequest{Size: 2<<20 + 5000, Body: bytes.NewReader(make([]byte, 2<<20+5000)), Tee: func(p []byte) { got = append(got, len(p)) }}
		_, err := New(repeated{make([]byte, 1<<20)}, ahead).With(NewKey(), &RecoveryKey{}).Write(t.Context(), req)
		if want := []int{1 << 20, 1 << 20, 5000}; err != nil || !slices.Equal(got, want) {
			t.Errorf("pieces of %v bytes, want %v; %v", got, want, err)
		}
	})
}

// A body that becomes slow neither keeps the plane below waiting for an entire wide
// buffer nor keeps its wide buffers.
func TestBodyThatSlowsDownReleasesItsWideBuffers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size, fast = 8 << 20, 2<<20 + 10_000
		c := New(nil, ahead)
		body := &pacedBody{rnd: rand.New(rand.NewPCG(1, 1)), data: make([]byte, size), slow: [2]int{fast, size}, pause: 20 * time.Millisecond}
		s := &sealing{plane: c.With(NewKey(), nil), stream: 1, req: chunkio.WriteRequest{Size: size, Body: body, Digest: &lateDigest{}}}
		defer s.close()
		for p := make([]byte, 1<<20); body.at < fast+200_000; {
			began := time.Now()
			if _, err := s.Read(p); err != nil || time.Since(began) > 3*wideTime {
				t.Fatalf("a read took %v: %v", time.Since(began), err)
			}
		}
		if n := c.buffers.wides.Load(); n != 0 {
			t.Errorf("a body of 50 KB/s holds %d wide buffers", n)
		}
	})
}
