package seal

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
)

// Share is one part of a key that was split with Shamir's method: a certain number of shares reconstructs the key, and
// one share less reveals nothing about it.
//
// The 32 bytes of a key are 16 elements of the field GF(2^16), which allows 65,535 shares: a store can have more drives
// than GF(2^8) has elements.
type Share struct {
	X uint16 `json:"x"` // number of the share, from 1
	Y []byte `json:"y"` // 32 bytes
}

// elements is the number of field elements in a key.
const elements = len(Key{}) / 2

// Share returns share x of the key, of which any need shares reconstruct the key. All randomness of a split comes from
// seed: with the key and the seed, every share can be computed again. A seed must be used for only one key, one value
// of need, and one way of distributing the shares.
func (k Key) Share(seed Key, need int, x uint16) Share { return k.share(&seed, need, x) }

func (k *Key) share(seed *Key, need int, x uint16) Share {
	var sum Key
	for i := need - 1; i > 0; i-- { // the polynomial at x, from its highest power down to the key
		h := hmac.New(sha256.New, seed[:])
		h.Write(binary.BigEndian.AppendUint32([]byte("cairn share"), uint32(i)))
		sum.addMul((*Key)(h.Sum(nil)), 1)
		sum = sum.times(x)
	}
	sum.addMul(k, 1)
	return Share{x, sum[:]}
}

// Join reconstructs the key from its shares. There must be as many as the key needs. With fewer, or with shares of
// different splits, the result is a different key.
func Join(shares []Share) (k Key, err error) {
	seen := map[uint16]bool{}
	for _, s := range shares {
		if s.X == 0 || seen[s.X] || len(s.Y) != len(k) {
			return k, errors.New("the shares are damaged, or one is duplicated")
		}
		seen[s.X] = true
	}
	for _, s := range shares {
		factor := uint16(1) // weight of this share in the value of the polynomial at 0, which is the key
		for _, o := range shares {
			if o.X != s.X {
				factor = mul(factor, mul(o.X, inverse(o.X^s.X)))
			}
		}
		k.addMul((*Key)(s.Y), factor)
	}
	return k, nil
}

// addMul adds other, multiplied by a factor, to k.
func (k *Key) addMul(other *Key, factor uint16) {
	product := other.times(factor)
	for i := range k {
		k[i] ^= product[i]
	}
}

func (k *Key) times(factor uint16) (out Key) {
	for i := range elements {
		binary.BigEndian.PutUint16(out[2*i:], mul(binary.BigEndian.Uint16(k[2*i:]), factor))
	}
	return out
}

// field is the polynomial that defines GF(2^16).
const field = 0x1100b

// mul multiplies in GF(2^16), in the same time for all numbers.
func mul(a, b uint16) uint16 {
	var p uint32
	for i := range 16 {
		p ^= uint32(a) << i & -(uint32(b) >> i & 1)
	}
	for i := 14; i >= 0; i-- {
		p ^= field << i & -(p >> (i + 16) & 1)
	}
	return uint16(p)
}

// inverse returns 1/a.
func inverse(a uint16) uint16 {
	out := uint16(1)
	for range 15 { // a^(2^16-2)
		a = mul(a, a)
		out = mul(out, a)
	}
	return out
}
