package checksum

import (
	"crypto/sha256"
	"encoding/binary"
)

// SHA256Each hashes messages of the same length, at most as many as there are sums, in parallel if that is faster.
func SHA256Each(sums [][sha256.Size]byte, messages [][]byte) {
	for min(len(messages), lanesMax) >= sha256LanesFrom() {
		n := min(len(messages), lanesMax)
		sha256Together(sums, messages[:n])
		sums, messages = sums[n:], messages[n:]
	}
	for i, m := range messages {
		sums[i] = sha256.Sum256(m)
	}
}

// sha256Together hashes up to lanesMax messages of the same length in lanes.
func sha256Together(sums [][sha256.Size]byte, messages [][]byte) {
	var state laneStates
	for i, v := range [8]uint32{0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19} {
		for lane := range state[i] {
			state[i][lane] = v
		}
	}
	var from [lanesMax]*byte
	point := func(at func(i int) []byte) {
		for i := range from {
			from[i] = &at(min(i, len(messages)-1))[0] // lanes without a message repeat the last message
		}
	}
	size := len(messages[0])
	whole := size / sha256.BlockSize * sha256.BlockSize
	for off := 0; off < whole; {
		n := min(whole-off, laneBlocksMax*sha256.BlockSize)
		point(func(i int) []byte { return messages[i][off:] })
		sha256Lanes(&state, &from, len(messages), n/sha256.BlockSize)
		off += n
	}
	// The rest of the message, a one bit, zeros and the length in bits: one or two blocks.
	var ends [lanesMax][2 * sha256.BlockSize]byte
	blocks := (size-whole+8)/sha256.BlockSize + 1
	for i, m := range messages {
		n := copy(ends[i][:], m[whole:])
		ends[i][n] = 0x80
		binary.BigEndian.PutUint64(ends[i][blocks*sha256.BlockSize-8:], uint64(size)*8)
	}
	point(func(i int) []byte { return ends[i][:] })
	sha256Lanes(&state, &from, len(messages), blocks)
	for i := range messages {
		for j := range state {
			binary.BigEndian.PutUint32(sums[i][4*j:], state[j][i])
		}
	}
}
