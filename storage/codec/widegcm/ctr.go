package widegcm

import "encoding/binary"

// schedule contains the round keys of AES.
type schedule struct {
	words  [60]uint32 // little endian, so the bytes are in the order of FIPS 197
	rounds int
}

// expand sets the round keys for a key of 16 or 32 bytes (FIPS 197, 5.2).
func (s *schedule) expand(key []byte) {
	n := len(key) / 4
	s.rounds = n + 6
	for i := range n {
		s.words[i] = binary.LittleEndian.Uint32(key[4*i:])
	}
	constant := uint32(1)
	for i := n; i < 4*(s.rounds+1); i++ {
		w := s.words[i-1]
		switch i % n {
		case 0:
			w = substitute(w>>8|w<<24) ^ constant
			constant = constant<<1 ^ constant>>7*0x11b
		case 4:
			w = substitute(w)
		}
		s.words[i] = s.words[i-n] ^ w
	}
}

// crypt encrypts or decrypts src in counter mode, starting with the block first. dst must have the same length, and
// overlap src entirely or not at all.
func (a *aead) crypt(dst, src []byte, first block) {
	whole := len(src) / groupBytes * groupBytes
	if whole > 0 {
		a.cryptGroups(&first, &dst[:whole][0], &src[0], whole/groupBytes)
	}
	if whole == len(src) {
		return
	}
	n := first[nonceBytes:]
	binary.BigEndian.PutUint32(n, binary.BigEndian.Uint32(n)+uint32(whole/blockBytes))
	var group [groupBytes]byte
	copy(group[:], src[whole:])
	a.cryptGroups(&first, &group[0], &group[0], 1)
	copy(dst[whole:], group[:])
}
