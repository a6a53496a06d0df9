//go:build !purego

package checksum

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"hash"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/cpu"

	"cairn/test/testkit"
)

// kernel is one function in assembly.
type kernel struct {
	name    string
	runs    bool // on this processor, even if a better one is used
	lanes   int
	newHash func() hash.Hash
	advance func(state *laneStates, from *[lanesMax]*byte, blocks int)
}

func kernels() []kernel {
	pairs := func(state *laneStates, from *[lanesMax]*byte, blocks int) { sha256Pairs(state, from, 5, blocks) }
	return []kernel{
		{"md5Lanes16", cpu.X86.HasAVX512F, 16, md5.New, md5Lanes16},
		{"md5Lanes8", cpu.X86.HasAVX2, 8, md5.New, md5Lanes8},
		{"md5Lanes8Twice", cpu.X86.HasAVX2, 16, md5.New, md5Lanes8Twice},
		{"sha256Lanes16", hasSHA256Lanes16(), 16, sha256.New, sha256Lanes16},
		{"sha256Pair", hasSHA256Pair(), 5, sha256.New, pairs},
	}
}

// compare passes the whole blocks of messages of the same length to the kernel, and the rest to the standard library. The
// results must be those of the standard library alone.
func (k kernel) compare(t *testing.T, message func(lane int) []byte) {
	var g group
	for lane := range k.lanes {
		g.add(&resumable{hash: k.newHash()}, message(lane))
	}
	blocks := len(g.data[0]) / blockBytes
	g.load()
	k.advance(&g.states, &g.from, blocks)
	g.store(blocks * blockBytes)
	for lane, h := range g.hashes[:g.n] {
		h.write(g.data[lane][h.size:])
		want := k.newHash()
		want.Write(g.data[lane])
		if !bytes.Equal(h.sum(nil), want.Sum(nil)) {
			t.Fatalf("%s: lane %d differs after %d bytes", k.name, lane, len(g.data[lane]))
		}
	}
}

// fenced returns a copy of data, which has whole pages, between two pages that cannot be accessed.
func fenced(t *testing.T, data []byte) []byte {
	page := os.Getpagesize()
	mem, err := syscall.Mmap(-1, 0, len(data)+2*page, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, syscall.Munmap(mem)) })
	inner := mem[page : page+len(data)]
	testkit.Must(t, syscall.Mprotect(inner, syscall.PROT_READ|syscall.PROT_WRITE))
	copy(inner, data)
	return inner
}

// The messages begin at every offset in a cache line, and some touch an end of the accessible memory.
func TestAssemblyMatchesTheStandardLibraryForAllLengthsAndAlignments(t *testing.T) {
	mem := fenced(t, testkit.Content(1, 2*laneBlocksMax*blockBytes))
	for _, k := range kernels() {
		t.Run(k.name, func(t *testing.T) {
			if !k.runs {
				t.Skip("this processor lacks the instructions")
			}
			check := func(size, gap int) {
				k.compare(t, func(lane int) []byte {
					at := (gap + lane/2) % blockBytes
					if lane%2 == 1 {
						at = len(mem) - size - at
					}
					return mem[at:][:size]
				})
			}
			for size := blockBytes; size <= 4*blockBytes; size++ {
				for gap := range blockBytes {
					check(size, gap)
				}
			}
			for blocks := 1; blocks <= laneBlocksMax; blocks++ {
				check(blocks*blockBytes, blocks)
			}
		})
	}
}

// FuzzAssembly gives each lane another part of the input.
func FuzzAssembly(f *testing.F) {
	f.Add(uint8(1), testkit.Content(1, 1000))
	f.Add(uint8(64), bytes.Repeat([]byte{0xff}, 2000))
	f.Fuzz(func(t *testing.T, distance uint8, data []byte) {
		size := len(data) - lanesMax*int(distance)
		for _, k := range kernels() {
			if k.runs && size >= blockBytes {
				k.compare(t, func(lane int) []byte { return data[lane*int(distance):][:size] })
			}
		}
	})
}
