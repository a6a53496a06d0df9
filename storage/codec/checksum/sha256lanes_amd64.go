package checksum

import "golang.org/x/sys/cpu"

// sha256Lanes advances the hashes in state, one per column, by the given number of blocks (at least one) from each of
// the 16 pointers.
//
//go:noescape
func sha256Lanes(state *[8][lanesMax]uint32, from *[lanesMax]*byte, blocks int)

// sha256LanesFrom returns the number of messages from which hashing them in parallel is faster than one after the other
// with the processor's own SHA-256 instructions.
func sha256LanesFrom() int {
	if cpu.X86.HasAVX512F && cpu.X86.HasAVX512BW {
		return 8
	}
	return lanesMax + 1
}
