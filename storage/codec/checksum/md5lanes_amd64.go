//go:build !purego

package checksum

import "golang.org/x/sys/cpu"

// md5Lanes16 advances the hashes in state by the given number of blocks (at least one) from each of the 16 pointers. It
// requires AVX-512.
//
//go:noescape
func md5Lanes16(state *laneStates, from *[lanesMax]*byte, blocks int)

// md5Lanes8 does the same with AVX2, for the first eight lanes.
//
//go:noescape
func md5Lanes8(state *laneStates, from *[lanesMax]*byte, blocks int)

// md5Lanes8Twice does the same with AVX2, for all lanes. Each instruction of MD5 waits for the one before, so on most
// processors, the second eight lanes use time in which nothing else could run.
//
//go:noescape
func md5Lanes8Twice(state *laneStates, from *[lanesMax]*byte, blocks int)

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
func md5Lanes(state *laneStates, from *[lanesMax]*byte, lanes, blocks int) {
	switch {
	case cpu.X86.HasAVX512F:
		md5Lanes16(state, from, blocks)
	case lanes > lanesMax/2:
		md5Lanes8Twice(state, from, blocks)
	default:
		md5Lanes8(state, from, blocks)
	}
}
