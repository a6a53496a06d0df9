//go:build !purego

package checksum

import (
	"github.com/klauspost/cpuid/v2"
	"golang.org/x/sys/cpu"
)

// sha256PairsMax is the number of hashes up to which pairs are faster than 16 lanes.
const sha256PairsMax = 8

// sha256Lanes16 advances the hashes in state by the given number of blocks (at least one) from each of the 16 pointers.
// It requires AVX-512.
//
//go:noescape
func sha256Lanes16(state *laneStates, from *[lanesMax]*byte, blocks int)

// sha256Pair does the same for two hashes with the SHA instructions, whose latency leaves room for the second one.
//
//go:noescape
func sha256Pair(state *[2][wordsMax]uint32, first, second *byte, blocks int)

func hasSHA256Lanes16() bool { return cpu.X86.HasAVX512F && cpu.X86.HasAVX512BW }
func hasSHA256Pair() bool    { return cpu.X86.HasSSSE3 && cpuid.CPU.Has(cpuid.SHA) }

// sha256LanesFrom returns the number of hashes from which computing them in parallel is faster than one after the other.
// A result greater than lanesMax means never.
func sha256LanesFrom() int {
	switch {
	case hasSHA256Pair():
		return 2
	case hasSHA256Lanes16():
		return 4
	}
	return lanesMax + 1
}

// sha256Lanes advances the first lanes hashes of state. It reads from the other pointers, too.
func sha256Lanes(state *laneStates, from *[lanesMax]*byte, lanes, blocks int) {
	pairsAreFaster := hasSHA256Pair() && lanes <= sha256PairsMax
	if pairsAreFaster || !hasSHA256Lanes16() {
		sha256Pairs(state, from, lanes, blocks)
	} else {
		sha256Lanes16(state, from, blocks)
	}
}

// sha256Pairs is sha256Lanes with the SHA instructions.
func sha256Pairs(state *laneStates, from *[lanesMax]*byte, lanes, blocks int) {
	order := [wordsMax]int{5, 4, 1, 0, 7, 6, 3, 2} // the instructions expect the words f, e, b, a and h, g, d, c
	for lane := 0; lane < lanes; lane += 2 {
		var pair [2][wordsMax]uint32
		for i, row := range order {
			pair[0][i], pair[1][i] = state[row][lane], state[row][lane+1]
		}
		sha256Pair(&pair, from[lane], from[lane+1], blocks)
		for i, row := range order {
			state[row][lane], state[row][lane+1] = pair[0][i], pair[1][i]
		}
	}
}
