package checksum

import "golang.org/x/sys/cpu"

// md5Lanes16 advances the hashes in state, one per column, by the given number of blocks (at least one) from each of
// the 16 pointers. It requires AVX-512.
//
//go:noescape
func md5Lanes16(state *[4][lanesMax]uint32, from *[lanesMax]*byte, blocks int)

// md5Lanes8 does the same with AVX2, for the first half of the lanes (half 0) or the second one (half 1).
//
//go:noescape
func md5Lanes8(state *[4][lanesMax]uint32, from *[lanesMax]*byte, half, blocks int)

// md5LanesFrom returns the number of hashes from which computing them in parallel is faster than one after the other. A
// result greater than lanesMax means never.
func md5LanesFrom() int {
	switch {
	case cpu.X86.HasAVX512F:
		return 2
	case cpu.X86.HasAVX2:
		return 3
	}
	return lanesMax + 1
}

// md5Lanes advances the first lanes hashes of state. It reads from the other pointers, too.
func md5Lanes(state *[4][lanesMax]uint32, from *[lanesMax]*byte, lanes, blocks int) {
	if cpu.X86.HasAVX512F {
		md5Lanes16(state, from, blocks)
		return
	}
	md5Lanes8(state, from, 0, blocks)
	if lanes > lanesMax/2 {
		md5Lanes8(state, from, 1, blocks)
	}
}
