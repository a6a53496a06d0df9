// Package checksum computes the hashes for S3's object checksums, and combines the checksums of
// parts into that of the whole object.
//
// After the kernel's copies, the hashes that clients require are the most expensive part of a large
// PUT: 1.4 ms of CPU per MiB for the MD5 of an ETag, and up to 1 ms for the SHA-256 of signed
// chunks. A single message cannot be hashed faster, but several can be hashed at the same time, one
// in each element of a vector register. So the hashes of a body may wait until its buffer is needed
// again, and are then computed together with those of other bodies (Digests). Nothing is copied.
// Handing copies to a goroutine, as github.com/minio/md5-simd does, made a 16 MiB PUT take a quarter
// longer.
package checksum

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha512"
	"encoding/binary"
	"hash"
	"hash/crc32"

	"github.com/cespare/xxhash/v2"
	"github.com/minio/crc64nvme"
	"github.com/minio/sha256-simd"
	"github.com/zeebo/xxh3"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// New returns the hash of an algorithm. Its Sum is the value that S3 encodes in base64 (CRCs and XXHASHes in big
// endian, XXHASHes with seed 0). New returns nil for an algorithm that cairn does not compute.
func New(a metapb.ChecksumAlgorithm) hash.Hash {
	switch a {
	case metapb.ChecksumAlgorithm_CRC32:
		return crc32.NewIEEE()
	case metapb.ChecksumAlgorithm_CRC32C:
		return crc32.New(crc32.MakeTable(crc32.Castagnoli))
	case metapb.ChecksumAlgorithm_CRC64NVME:
		return crc64nvme.New()
	case metapb.ChecksumAlgorithm_SHA1:
		return sha1.New()
	case metapb.ChecksumAlgorithm_SHA256:
		return sha256.New()
	case metapb.ChecksumAlgorithm_SHA512:
		return sha512.New()
	case metapb.ChecksumAlgorithm_CHECKSUM_MD5:
		return md5.New()
	case metapb.ChecksumAlgorithm_XXHASH64:
		return xxhash.New()
	case metapb.ChecksumAlgorithm_XXHASH3:
		return xxh3.New()
	case metapb.ChecksumAlgorithm_XXHASH128:
		return xxh3.New128()
	}
	return nil
}

// Name returns the S3 name of an algorithm.
func Name(a metapb.ChecksumAlgorithm) string {
	if a == metapb.ChecksumAlgorithm_CHECKSUM_MD5 {
		return "MD5" // the enum uses another name, because its values share one scope
	}
	return a.String()
}

// Linear reports whether the checksum of an object can be computed from the checksums of its parts. This is true for
// the CRCs. S3 therefore offers them as FULL_OBJECT for multipart uploads (CRC64NVME only as that); all other
// algorithms are COMPOSITE there.
func Linear(a metapb.ChecksumAlgorithm) bool {
	return a == metapb.ChecksumAlgorithm_CRC32 || a == metapb.ChecksumAlgorithm_CRC32C || a == metapb.ChecksumAlgorithm_CRC64NVME
}

// Joiner computes the checksum of a multipart object from the checksums of its parts, in order.
type Joiner struct {
	alg       metapb.ChecksumAlgorithm
	composite hash.Hash // of the parts' checksums; nil for a full-object checksum
	crc       uint64
	started   bool
}

// NewJoiner returns a Joiner for a composite checksum or, if full is true, for the checksum of the full object. The
// latter exists only for CRCs; other algorithms return InvalidRequest.
func NewJoiner(a metapb.ChecksumAlgorithm, full bool) (*Joiner, error) {
	if full {
		if !Linear(a) {
			return nil, errs.Newf(errs.InvalidRequest, "checksum", Name(a), "the FULL_OBJECT type exists only for CRC algorithms")
		}
		return &Joiner{alg: a}, nil
	}
	h := New(a)
	if h == nil {
		return nil, errs.Newf(errs.NotImplemented, "checksum", Name(a), "this checksum algorithm is not computed")
	}
	return &Joiner{alg: a, composite: h}, nil
}

// Add appends a part of size bytes with the given checksum value.
func (j *Joiner) Add(value []byte, size int64) error {
	if j.composite != nil {
		j.composite.Write(value)
		return nil
	}
	var crc uint64
	switch len(value) {
	case 4:
		crc = uint64(binary.BigEndian.Uint32(value))
	case 8:
		crc = binary.BigEndian.Uint64(value)
	default:
		return errs.New(errs.InvalidPart, "checksum", Name(j.alg), "a part's checksum has the wrong length")
	}
	if !j.started {
		j.crc, j.started = crc, true
		return nil
	}
	j.crc = combine(polynomial(j.alg), j.crc, crc, size)
	return nil
}

// Checksum returns the checksum over all added parts.
func (j *Joiner) Checksum() *metapb.Checksum {
	c := &metapb.Checksum{Algorithm: j.alg}
	switch {
	case j.composite != nil:
		c.Value, c.Composite = j.composite.Sum(nil), true
	case j.alg == metapb.ChecksumAlgorithm_CRC64NVME:
		c.Value = binary.BigEndian.AppendUint64(nil, j.crc)
	default:
		c.Value = binary.BigEndian.AppendUint32(nil, uint32(j.crc))
	}
	return c
}

// polynomial returns the polynomial of the algorithm, bit-reversed, in the low bits.
func polynomial(a metapb.ChecksumAlgorithm) uint64 {
	switch a {
	case metapb.ChecksumAlgorithm_CRC32:
		return crc32.IEEE
	case metapb.ChecksumAlgorithm_CRC32C:
		return crc32.Castagnoli
	}
	return 0x9a6c9329ac4bc9b5 // NVM Express NVM Command Set, reversed
}

// combine returns the CRC of two concatenated strings, given the CRC of each and the length of the second one.
// Appending n zero bytes multiplies the first CRC by x^(8n) modulo the polynomial (Adler's observation, used by zlib's
// crc32_combine). This works for CRCs whose initial value and final XOR are all ones, like those of S3.
func combine(poly, first, second uint64, secondLen int64) uint64 {
	return mulmod(poly, xpow8n(poly, secondLen), first) ^ second
}

// top returns the bit that represents x^0 in a reversed polynomial of the same degree as poly.
func top(poly uint64) uint64 {
	if poly > 0xffffffff {
		return 1 << 63
	}
	return 1 << 31
}

// mulmod multiplies two reversed polynomials modulo poly.
func mulmod(poly, a, b uint64) uint64 {
	var p uint64
	for m := top(poly); a != 0; m >>= 1 {
		if a&m != 0 {
			p ^= b
			a &^= m
		}
		if b&1 != 0 {
			b = b>>1 ^ poly
		} else {
			b >>= 1
		}
	}
	return p
}

// xpow8n returns x^(8n) modulo poly, computed by repeated squaring.
func xpow8n(poly uint64, n int64) uint64 {
	result := top(poly)    // x^0
	base := top(poly) >> 8 // x^8
	for ; n > 0; n >>= 1 {
		if n&1 != 0 {
			result = mulmod(poly, result, base)
		}
		base = mulmod(poly, base, base)
	}
	return result
}
