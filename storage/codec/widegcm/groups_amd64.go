//go:build !purego

package widegcm

import (
	"github.com/klauspost/cpuid/v2"
	"golang.org/x/sys/cpu"
)

// widest returns the largest width that the processor can run. It can also run all smaller ones.
func widest() width {
	x := &cpu.X86
	hasVAES := cpuid.CPU.Has(cpuid.VAES) // package cpu follows GODEBUG, but reports VAES only together with AVX-512
	switch {
	case !x.HasAES || !x.HasAVX2 || !x.HasVPCLMULQDQ || !hasVAES:
		return noAssembly
	case x.HasAVX512F && x.HasAVX512BW && x.HasAVX512VL && x.HasAVX512VAES && x.HasAVX512VPCLMULQDQ:
		return bits512
	}
	return bits256
}

// substitute applies the S-box of AES to each byte.
func substitute(word uint32) uint32

// cryptGroups is crypt for at least one group.
func (a *aead) cryptGroups(first *block, dst, src *byte, groups int) {
	if a.width == bits512 {
		cryptGroups512(&a.words, a.rounds, first, dst, src, groups)
	} else {
		cryptGroups256(&a.words, a.rounds, first, dst, src, groups)
	}
}

// hashGroups is hash for at least one group.
func (a *aead) hashGroups(sum *block, data *byte, groups int) {
	if a.width == bits512 {
		hashGroups512(&a.powers, sum, data, groups)
	} else {
		hashGroups256(&a.powers, sum, data, groups)
	}
}

// cryptAndHashGroups does both at the same time, because they use different units of the processor. It hashes each
// block of data before it writes the corresponding block of dst.
func (a *aead) cryptAndHashGroups(first *block, dst, src *byte, sum *block, data *byte, groups int) {
	if a.width == bits512 {
		cryptAndHashGroups512(&a.words, a.rounds, first, dst, src, &a.powers, sum, data, groups)
	} else {
		cryptAndHashGroups256(&a.words, a.rounds, first, dst, src, &a.powers, sum, data, groups)
	}
}

//go:noescape
func cryptGroups256(keys *[60]uint32, rounds int, first *block, dst, src *byte, groups int)

//go:noescape
func hashGroups256(powers *hashPowers, sum *block, data *byte, groups int)

//go:noescape
func cryptAndHashGroups256(keys *[60]uint32, rounds int, first *block, dst, src *byte,
	powers *hashPowers, sum *block, data *byte, groups int)

//go:noescape
func cryptGroups512(keys *[60]uint32, rounds int, first *block, dst, src *byte, groups int)

//go:noescape
func hashGroups512(powers *hashPowers, sum *block, data *byte, groups int)

//go:noescape
func cryptAndHashGroups512(keys *[60]uint32, rounds int, first *block, dst, src *byte,
	powers *hashPowers, sum *block, data *byte, groups int)
