package checksum

import (
	"crypto/md5"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestMD5s hashes bodies of all sizes at the same time, in pieces of all lengths. Some are settled in between and some
// are dropped. Every hash must match crypto/md5.
func TestMD5s(t *testing.T) {
	tier.CI(t)
	var m MD5s
	var wg sync.WaitGroup
	other := m.New(md5LargeMin) // makes hashes lag from the first one on
	for i := range 24 {
		rng := rand.New(rand.NewPCG(uint64(i), 1))
		wg.Go(func() {
			for range 8 {
				body := testkit.Content(uint64(i), rng.IntN(2<<20))
				h := m.New(int64(len(body)))
				drop := rng.IntN(4) == 0
				for off := 0; off < len(body); {
					n := min(len(body)-off, []int{64 << 10, 1 << 20, 1 + rng.IntN(300_000)}[rng.IntN(3)])
					h.Add(body[off : off+n])
					if off += n; rng.IntN(4) == 0 {
						h.Settle(int64(rng.IntN(off + 1)))
					}
				}
				if drop {
					h.Drop()
					clear(body) // the hash must no longer read it: the race detector would notice
				} else if got, want := h.Sum(), md5.Sum(body); got != want {
					t.Errorf("%d bytes: %x, want %x", len(body), got, want)
				}
				h.Release()
				h.Release() // has no effect
			}
		})
	}
	wg.Wait()
	other.Release()
	if m.large != 0 || len(m.waiting) != 0 {
		t.Errorf("%d large, %d waiting", m.large, len(m.waiting))
	}
}

// TestMD5sTogether checks that a goroutine that needs a hash also advances the waiting ones, and that their results are
// correct in every case.
func TestMD5sTogether(t *testing.T) {
	if md5LanesFrom() > lanesMax {
		t.Skip("this processor has no lanes for MD5: each hash is computed for itself")
	}
	for _, n := range []int{2, 3, 5, 8, 9, 16, 20} {
		var m MD5s
		hashes, bodies := make([]*MD5, n), make([][]byte, n)
		for i := range hashes {
			hashes[i], bodies[i] = m.New(1<<20), testkit.Content(uint64(i), 100_000+i*7001)
		}
		for i, h := range hashes {
			h.Add(bodies[i])
		}
		hashes[1].Settle(math.MaxInt64)
		together := 0
		for _, h := range hashes {
			if h.size > 0 {
				together++
			}
		}
		if want := min(n, lanesMax); together != want && n >= md5LanesFrom() {
			t.Errorf("%d of %d hashes were computed together", together, want)
		}
		for i, h := range hashes {
			if got, want := h.Sum(), md5.Sum(bodies[i]); got != want {
				t.Errorf("%d hashes, number %d: %x, want %x", n, i, got, want)
			}
			h.Release()
		}
	}
}

// BenchmarkMD5s measures the processor time per hash of a body while n hashes are in progress.
func BenchmarkMD5s(b *testing.B) {
	for _, n := range []int{1, 2, 3, 4, 8, 16} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var m MD5s
			body := testkit.Content(1, 1<<20)
			hashes := make([]*MD5, n)
			for i := range hashes {
				hashes[i] = m.New(1 << 30)
			}
			b.SetBytes(int64(n * len(body)))
			for b.Loop() {
				for _, h := range hashes {
					h.Add(body)
				}
				for _, h := range hashes {
					h.Settle(math.MaxInt64)
				}
			}
		})
	}
}

func TestLongBodyIsHashedCorrectlyWhileOthersComeAndGo(t *testing.T) {
	var all MD5s
	h, want := all.New(MD5AsideMin), md5.New()
	defer h.Release()
	var others []*MD5
	var buffers [3][70_001]byte
	var added [len(buffers)]int64
	for i := range 200 {
		if others = append(others, all.New(md5LargeMin)); i%10 < 6 {
			for _, other := range others {
				other.Release()
			}
			others = nil
		}
		n := i % len(buffers)
		h.Settle(added[n])
		buffers[n][len(buffers[n])-1-i]++
		want.Write(buffers[n][:])
		added[n] = h.Add(buffers[n][:])
	}
	if got := h.Sum(); got != [md5.Size]byte(want.Sum(nil)) {
		t.Errorf("the hash is %x, want %x", got, want.Sum(nil))
	}
}
