package testkit

import (
	"encoding/binary"
	"math/rand/v2"
)

// Content returns incompressible bytes that depend only on the seed, so a test need not keep what it has written.
func Content(seed uint64, size int) []byte {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	p := make([]byte, size)
	_, _ = rand.NewChaCha8(key).Read(p) // never fails
	return p
}

// RandomBytes draws each byte from a test's own generator. Content is faster for large sizes.
func RandomBytes(rnd *rand.Rand, size int) []byte {
	p := make([]byte, size)
	for i := range p {
		p[i] = byte(rnd.Uint32())
	}
	return p
}
