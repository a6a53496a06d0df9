package widegcm

import (
	"crypto/subtle"
	"encoding/binary"
	"slices"
)

// hashPowers has the powers of the hash key, from the highest to the first, in the representation of hashGroups. For each
// of them, the sum of its two halves follows one group later.
type hashPowers = [2 * groupBlocks]block

// setPowers computes the powers of the hash key h. hashGroups reverses the bytes of each block and multiplies as
// POLYVAL does. That gives GHASH if the key is reversed, too, and multiplied by x (RFC 8452, appendix A).
func (a *aead) setPowers(h *block) {
	high, low := binary.BigEndian.Uint64(h[:8]), binary.BigEndian.Uint64(h[8:])
	carry := -(high >> 63)
	var power block // in the byte order of messages
	binary.BigEndian.PutUint64(power[:8], high<<1^low>>63^carry&0xc200000000000000)
	binary.BigEndian.PutUint64(power[8:], low<<1^carry&1)
	for i := groupBlocks - 1; i >= 0; i-- {
		a.powers[i] = power
		slices.Reverse(a.powers[i][:])
		subtle.XORBytes(a.powers[groupBlocks+i][:], a.powers[i][:8], a.powers[i][8:])
		var zero block
		a.hash(&power, zero[:]) // multiplies by the first power, and needs no other
	}
}

// hash advances the GHASH value sum by data, which it pads with zeros to whole blocks.
func (a *aead) hash(sum *block, data []byte) {
	whole := len(data) / groupBytes * groupBytes
	if whole > 0 {
		a.hashGroups(sum, &data[0], whole/groupBytes)
	}
	if whole == len(data) {
		return
	}
	// Zeros do not change a sum of zero. So the remaining blocks go to the end of a group, and the sum is added to the
	// first of them.
	var group [groupBytes]byte
	end := group[(groupBytes-len(data[whole:]))/blockBytes*blockBytes:]
	copy(end, data[whole:])
	subtle.XORBytes(end, end, sum[:])
	*sum = block{}
	a.hashGroups(sum, &group[0], 1)
}
