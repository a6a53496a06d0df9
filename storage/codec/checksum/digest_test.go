package checksum

import (
	"crypto/md5"
	"crypto/sha256"
	"fmt"
	"hash"
	"math"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// useCores sets the number of cores until the test ends.
func useCores(t testing.TB, cores int) {
	before := runtime.GOMAXPROCS(cores)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// reference computes the hashes of a digest with the standard library.
type reference struct{ md5, sha hash.Hash }

func newReference(pieces ...[]byte) reference {
	r := reference{md5.New(), sha256.New()}
	for _, p := range pieces {
		r.write(p)
	}
	return r
}

func (r reference) write(p []byte) {
	r.md5.Write(p)
	r.sha.Write(p)
}

func (r reference) check(t *testing.T, d *Digest) {
	t.Helper()
	if got, want := d.MD5(), r.md5.Sum(nil); got != [md5.Size]byte(want) {
		t.Errorf("the MD5 of %d bytes is %x, want %x", d.added, got, want)
	}
	if !d.sha.exists() {
		return
	}
	if got, want := d.SHA256(), r.sha.Sum(nil); got != [sha256.Size]byte(want) {
		t.Errorf("the SHA-256 of %d bytes is %x, want %x", d.added, got, want)
	}
}

// Bodies of all sizes are hashed at the same time, in pieces of all lengths. Some are settled in between and some
// are dropped.
func TestConcurrentDigestsMatchTheStandardLibrary(t *testing.T) {
	tier.CI(t)
	for _, cores := range []int{1, 2, 8, 32} {
		useCores(t, cores)
		var all Digests
		var wg sync.WaitGroup
		for i := range 24 {
			rng := rand.New(rand.NewPCG(uint64(i), uint64(cores)))
			wg.Go(func() {
				for range 3 {
					hashRandomBody(t, &all, rng)
				}
			})
		}
		wg.Wait()
		all.mu.Lock()
		if len(all.fast)+len(all.waiting)+all.busy+all.batches != 0 {
			t.Errorf("%d fast, %d waiting, %d busy in %d batches", len(all.fast), len(all.waiting), all.busy, all.batches)
		}
		all.mu.Unlock()
	}
}

func hashRandomBody(t *testing.T, all *Digests, rng *rand.Rand) {
	body := testkit.Content(rng.Uint64(), rng.IntN(2<<20))
	d := all.New(int64(len(body)), rng.IntN(4) > 0)
	for off := 0; off < len(body); {
		n := min(len(body)-off, []int{0, 64 << 10, 1 << 20, rng.IntN(200), rng.IntN(300_000)}[rng.IntN(5)])
		d.Add(body[off : off+n])
		if off += n; rng.IntN(4) == 0 {
			d.Settle(int64(rng.IntN(off + 1)))
		}
	}
	if rng.IntN(4) == 0 {
		d.Drop()
		clear(body) // the digest must no longer read it: the race detector would notice
	} else {
		newReference(body).check(t, d)
	}
	d.Release()
	d.Release() // has no effect
}

func TestLongBodyIsHashedCorrectlyWhileOthersComeAndGo(t *testing.T) {
	useCores(t, 2)
	var all Digests
	h, want := all.New(asideMin, true), newReference()
	defer h.Release()
	var others []*Digest
	var buffers [3][70_001]byte
	var added [len(buffers)]int64
	for i := range 200 {
		if others = append(others, all.New(queuedMin, false)); i%20 < 6 {
			for _, other := range others {
				other.Release()
			}
			others = nil
		}
		n := i % len(buffers)
		h.Settle(added[n])
		buffers[n][len(buffers[n])-1-i]++
		want.write(buffers[n][:])
		added[n] = h.Add(buffers[n][:])
	}
	want.check(t, h)
}

// FuzzDigests adds pieces of the given lengths to several bodies in turn. They begin at any address.
func FuzzDigests(f *testing.F) {
	f.Add(uint8(15), []byte{0, 1, 63, 64, 65, 255, 128, 7})
	f.Add(uint8(4), []byte{64, 64, 64, 64, 64, 128, 192})
	f.Add(uint8(9), []byte("pieces that end within blocks"))
	data := testkit.Content(1, 4<<10)
	useCores(f, 1)
	f.Fuzz(func(t *testing.T, others uint8, lengths []byte) {
		var all Digests
		digests := make([]*Digest, 1+others%20)
		want := make([]reference, len(digests))
		for i := range digests {
			digests[i], want[i] = all.New(asideMin, i%7 != 6), newReference()
			defer digests[i].Release()
		}
		for at, length := range lengths {
			for i, d := range digests {
				p := data[(at+i*67)%1024:][:int(length)*(1+i%3)]
				d.Add(p)
				want[i].write(p)
			}
		}
		for i, d := range digests {
			want[i].check(t, d)
		}
	})
}

// BenchmarkDigests measures the time of one core while n bodies are in progress. Their data is not in its caches.
func BenchmarkDigests(b *testing.B) {
	const pieceBytes = 1 << 20
	useCores(b, 1)
	data := testkit.Content(1, 128*pieceBytes)
	for _, withSHA256 := range []bool{false, true} {
		for _, n := range []int{1, 2, 4, 5, 8, 10, 16} {
			b.Run(fmt.Sprintf("SHA-256=%t/%d", withSHA256, n), func(b *testing.B) {
				var all Digests
				digests := make([]*Digest, n)
				for i := range digests {
					digests[i] = all.New(math.MaxInt64, withSHA256)
				}
				b.SetBytes(int64(n * pieceBytes))
				for at := 0; b.Loop(); {
					for _, d := range digests {
						d.Add(data[at:][:pieceBytes])
						at = (at + pieceBytes) % len(data)
					}
					for _, d := range digests {
						d.Settle(math.MaxInt64)
					}
				}
			})
		}
	}
}
