//go:build !purego

package widegcm

import "golang.org/x/sys/cpu"

// supported reports whether the processor can run the other functions of this file.
func supported() bool {
	x := &cpu.X86
	return x.HasAES && x.HasAVX2 && x.HasAVX512F && x.HasAVX512BW && x.HasAVX512VL && x.HasAVX512VAES && x.HasAVX512VPCLMULQDQ
}

// substitute applies the S-box of AES to each byte.
func substitute(word uint32) uint32

// cryptGroups is schedule.crypt for at least one group.
//
//go:noescape
func cryptGroups(keys *[60]uint32, rounds int, first *block, dst, src *byte, groups int)

// hashGroups is hash for at least one group.
//
//go:noescape
func hashGroups(powers *[groupBlocks]block, sum *block, data *byte, groups int)

// cryptAndHashGroups does both at the same time, because they use different units of the processor. It hashes each
// group of data before it writes the corresponding group of dst.
//
//go:noescape
func cryptAndHashGroups(keys *[60]uint32, rounds int, first *block, dst, src *byte, powers *[groupBlocks]block, sum *block, data *byte, groups int)
