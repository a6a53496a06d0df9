package widegcm

import (
	"bytes"
	"crypto/cipher"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"

	"cairn/test/testkit/tier"
)

// fenced returns memory between two pages that cannot be accessed.
func fenced(t *testing.T, n int) []byte {
	page := os.Getpagesize()
	n = (n + page - 1) / page * page
	mem, err := syscall.Mmap(-1, 0, n+2*page, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err == nil {
		t.Cleanup(func() { _ = syscall.Munmap(mem) })
		err = syscall.Mprotect(mem[page:page+n], syscall.PROT_READ|syscall.PROT_WRITE)
	}
	if err != nil {
		t.Fatal(err)
	}
	return mem[page : page+n : page+n]
}

// Every length that segments and lanes use, with all buffers at the start or at the end of accessible memory. The
// latter gives every alignment.
func TestNoLengthAccessesMemoryOutsideItsBuffers(t *testing.T) {
	tier.Integration(t)
	eachWidth(t, func(t *testing.T, w width) {
		const longest = 64<<10 + 2*groupBytes
		r := rand.NewChaCha8([32]byte{4})
		from, to, back, extra := fenced(t, longest), fenced(t, longest+tagBytes), fenced(t, longest), fenced(t, 4096)
		_, _ = r.Read(from)
		_, _ = r.Read(extra)
		var want []byte
		for _, keyBytes := range []int{16, 32} {
			var std, wide cipher.AEAD
			for n := messageMin; n <= longest; n++ {
				if n%64 == 0 {
					std, wide = ciphersOfWidth(t, w, random(r, keyBytes))
				}
				for _, cut := range []func([]byte, int) []byte{
					func(p []byte, n int) []byte { return p[:n:n] },
					func(p []byte, n int) []byte { return p[len(p)-n:] },
				} {
					nonce, plain, additional := random(r, nonceBytes), cut(from, n), cut(extra, n%1103)
					want = std.Seal(want[:0], nonce, plain, additional)
					sealed := wide.Seal(cut(to, n+tagBytes)[:0], nonce, plain, additional)
					got, err := wide.Open(cut(back, n)[:0], nonce, sealed, additional)
					if !bytes.Equal(sealed, want) || err != nil || !bytes.Equal(got, plain) {
						t.Fatalf("%d bytes with a key of %d differ: %v", n, keyBytes, err)
					}
				}
			}
		}
	})
}

// The counter wraps within its 32 bits, and never carries into the nonce.
func TestCounterWrapsWithoutChangingTheNonce(t *testing.T) {
	eachWidth(t, func(t *testing.T, w width) {
		a := newAEAD(nil, make([]byte, 32), w)
		first := block{11: 7, 12: 0xff, 13: 0xff, 14: 0xff, 15: 0xfd}
		all, after := make([]byte, 3*groupBytes+5), make([]byte, 3*groupBytes+5-3*blockBytes)
		a.crypt(all, all, first)
		a.crypt(after, after, block{11: 7})
		if !bytes.Equal(all[3*blockBytes:], after) {
			t.Error("the counter carries into the nonce")
		}
	})
}

// Signals of the collector interrupt the assembly, and goroutines share a cipher.
func TestPreemptionChangesNoResult(t *testing.T) {
	tier.CI(t)
	eachWidth(t, func(t *testing.T, w width) {
		std, wide := ciphersOfWidth(t, w, bytes.Repeat([]byte{9}, 32))
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() {
				r := rand.NewChaCha8([32]byte{5, byte(i)})
				plain := random(r, messageMax)
				for n := range 100 {
					nonce := random(r, nonceBytes)
					if !bytes.Equal(wide.Seal(nil, nonce, plain[n:], nonce), std.Seal(nil, nonce, plain[n:], nonce)) {
						t.Error("the results differ")
					}
					runtime.GC()
				}
			})
		}
		wg.Wait()
	})
}

// cipher.AEAD allows only an exact overlap of input and output. The standard library panics at any other.
func TestInexactOverlapIsNoticed(t *testing.T) {
	std, wide := ciphers(t, make([]byte, 32))
	nonce, plain := make([]byte, nonceBytes), random(rand.NewChaCha8([32]byte{6}), 4096)
	for name, c := range map[string]cipher.AEAD{"standard": std, "wide": wide} {
		func() {
			defer func() { _ = recover() }()
			mem := append(make([]byte, 0, 8192), plain...)
			sealed := c.Seal(mem[8:8], nonce, mem, nil)
			if got, err := std.Open(nil, nonce, sealed, nil); !bytes.Equal(got, plain) {
				t.Errorf("%s: no panic, and the message has other bytes than the input (its tag is valid: %v)", name, err == nil)
			}
		}()
	}
}
