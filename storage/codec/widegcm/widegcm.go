// Package widegcm computes AES-GCM (NIST SP 800-38D) with the instructions VAES and VPCLMULQDQ, which the
// standard library does not use. They work on 512 bits with AVX-512, and on 256 bits without it. The
// results are identical, so data and peers never depend on this package. It can be removed when the
// standard library is as fast.
//
// Cryptography that only this project maintains must stay small and easy to check:
//
//   - The assembly has three loops without special cases, for groups of 32 blocks. Shorter data is
//     padded in Go. Both widths are assembled from one source, groups_amd64.h.
//   - No branch and no memory address depends on a key or on data.
//   - A server uses it only through a Guard. That compares it with the standard library at the start,
//     for each key, and for each rejected message, and stops using it after the first difference.
//
// The standard library is used instead in FIPS 140 mode, with the build tag purego, and with
// GODEBUG=cpu.vpclmulqdq=off. GODEBUG=cpu.avx512vl=off selects 256 bits.
package widegcm

import (
	"crypto/cipher"
	"crypto/fips140"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"slices"
)

const (
	blockBytes  = 16
	nonceBytes  = 12
	tagBytes    = 16
	groupBlocks = 32 // eight registers of 512 bits
	groupBytes  = groupBlocks * blockBytes

	// Limits of the messages that are not passed to the standard library. It is faster for shorter ones. Longer ones would
	// delay the scheduler, which cannot interrupt assembly. The upper limit also keeps the counter from wrapping.
	messageMin = 2 << 10
	messageMax = 1 << 20
)

type block = [blockBytes]byte

// width is the size of the registers that the assembly uses.
type width int

const (
	noAssembly width = 0
	bits256    width = 256
	bits512    width = 512
)

// aead is safe for concurrent use.
type aead struct {
	cipher.AEAD // of the standard library
	schedule
	powers hashPowers
	width  width
}

// Widen returns a faster equivalent of std, or std itself if there is none. std must be the result of cipher.NewGCM for
// key. Widen takes about as long as std needs for 20 KiB.
func Widen(std cipher.AEAD, key []byte) cipher.AEAD {
	if !usable() || len(key) != 16 && len(key) != 32 {
		return std
	}
	if a := newAEAD(std, key, widest()); a.matchesStandard() {
		return a
	}
	return std
}

func usable() bool { return widest() != noAssembly && !fips140.Enabled() }

func newAEAD(std cipher.AEAD, key []byte, w width) *aead {
	a := &aead{AEAD: std, width: w}
	a.expand(key)
	var h block
	a.crypt(h[:], h[:], block{})
	a.setPowers(&h)
	return a
}

// matchesStandard reports whether a and the standard library give the same result for a message that uses every loop
// and every lane. The results are only compared, so the nonce may also be used for a real message.
func (a *aead) matchesStandard() bool {
	const length = 2*groupBytes + 1
	mem := make([]byte, nonceBytes+length+2*(length+tagBytes))
	nonce, plain, out := mem[:nonceBytes], mem[nonceBytes:][:length], mem[nonceBytes+length:]
	defer clear(out)
	want := a.AEAD.Seal(out[:0], nonce, plain, nonce)
	return subtle.ConstantTimeCompare(a.seal(out[len(want):][:0], nonce, plain, nonce), want) == 1
}

func handles(nonce []byte, length int, additional []byte) bool {
	return len(nonce) == nonceBytes && length >= messageMin && length <= messageMax && len(additional) <= messageMax
}

// Seal implements cipher.AEAD.
func (a *aead) Seal(dst, nonce, plain, additional []byte) []byte {
	if !handles(nonce, len(plain), additional) {
		return a.AEAD.Seal(dst, nonce, plain, additional)
	}
	return a.seal(dst, nonce, plain, additional)
}

// seal is Seal without the standard library.
func (a *aead) seal(dst, nonce, plain, additional []byte) []byte {
	all := slices.Grow(dst, len(plain)+tagBytes)[:len(dst)+len(plain)+tagBytes]
	checkOverlap(all[len(dst):], plain, additional)
	encrypted, whole := all[len(dst):][:len(plain)], len(plain)/groupBytes*groupBytes
	var sum block
	a.hash(&sum, additional)
	// The hash needs the encrypted data, so it is one group behind.
	lead := min(groupBytes, whole)
	a.crypt(encrypted[:lead], plain[:lead], counter(nonce, 0))
	a.cryptAndHash(encrypted[lead:whole], plain[lead:whole], counter(nonce, lead), &sum, encrypted[:whole-lead])
	a.crypt(encrypted[whole:], plain[whole:], counter(nonce, whole))
	a.hash(&sum, encrypted[whole-lead:])
	a.finish(&sum, nonce, len(plain), len(additional))
	copy(all[len(all)-tagBytes:], sum[:])
	return all
}

// Open implements cipher.AEAD. If the message is not authentic, it clears its output, as the standard library does.
func (a *aead) Open(dst, nonce, sealed, additional []byte) ([]byte, error) {
	if !handles(nonce, len(sealed)-tagBytes, additional) {
		return a.AEAD.Open(dst, nonce, sealed, additional)
	}
	return a.open(dst, nonce, sealed, additional)
}

// open is Open without the standard library.
func (a *aead) open(dst, nonce, sealed, additional []byte) ([]byte, error) {
	length := len(sealed) - tagBytes
	all := slices.Grow(dst, length)[:len(dst)+length]
	plain, whole := all[len(dst):], length/groupBytes*groupBytes
	checkOverlap(plain, sealed, additional)
	var sum block
	a.hash(&sum, additional)
	a.cryptAndHash(plain[:whole], sealed[:whole], counter(nonce, 0), &sum, sealed[:whole])
	a.hash(&sum, sealed[whole:length])
	a.crypt(plain[whole:], sealed[whole:length], counter(nonce, whole))
	a.finish(&sum, nonce, length, len(additional))
	if subtle.ConstantTimeCompare(sum[:], sealed[length:]) != 1 {
		clear(plain)
		return nil, errors.New("widegcm: message authentication failed")
	}
	return all, nil
}

// cryptAndHash is crypt and hash for slices of the same length, which is a multiple of groupBytes.
func (a *aead) cryptAndHash(dst, src []byte, first block, sum *block, data []byte) {
	if len(src) == 0 {
		return
	}
	a.cryptAndHashGroups(&first, &dst[0], &src[0], sum, &data[0], len(src)/groupBytes)
}

// counter returns the counter block for an offset in a message. The block before offset 0 encrypts the tag.
func counter(nonce []byte, offset int) (c block) {
	copy(c[:], nonce)
	binary.BigEndian.PutUint32(c[nonceBytes:], uint32(2+offset/blockBytes))
	return c
}

// finish turns the hash of a message into its tag.
func (a *aead) finish(sum *block, nonce []byte, length, additional int) {
	var lengths block
	binary.BigEndian.PutUint64(lengths[:8], 8*uint64(additional))
	binary.BigEndian.PutUint64(lengths[8:], 8*uint64(length))
	a.hash(sum, lengths[:])
	a.crypt(sum[:], sum[:], counter(nonce, -blockBytes))
}
