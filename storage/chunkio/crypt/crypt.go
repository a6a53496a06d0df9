// Package crypt is the encrypted data plane, between packages compress and chunkio. It uses data
// keys and does not know where they come from.
//
// # Envelopes
//
// Each object, and each part of a multipart object, has its own data key (Key). The object's row
// contains it, encrypted with another key (Seal, Open): that of the bucket, of a key service or of
// the customer. The sealing key is derived from that key, 16 random bytes and the KeyBinding of the
// data, which consists of bucket, key, write, part and size. So an envelope opens only in its
// place, no key is ever used twice with the same nonce, however many objects a bucket has, and
// truncated data does not open either.
//
//	1   version, 1
//	16  random
//	48  the data key, AES-256-GCM under HMAC-SHA256(sealing key, "cairn data key" random place), nonce 0
//
// # Segments
//
// Every write of a Plane is one stream of segments. Each has 16 KiB as stored, including its tag,
// and is encrypted with AES-256-GCM under the data key. The last one is shorter. The nonce of a
// segment consists of the stream's random number and the segment's number. The position of the
// stream in the object is authenticated as well. ChunkRef says which segments a chunk contains, and
// Follow checks whether those of a row belong there in that order. So a segment opens only as
// itself, and cannot replace one of another object, write or position. A repeated write is another
// stream.
//
// Chunks are divided at stripes of a multiple of 64 KiB, so every chunk except the last of a stream
// has whole segments. A range request reads and decrypts only the segments that it touches, and
// stored data can move to other chunks without a key (package rewrite).
//
// # Recovery copies
//
// If all rows are lost, the drives are left. So a stream can begin with a recovery copy of its data
// key (RecoveryKey), encrypted with a key that outlives the metadata. It comes before the data of the
// first segment and is not encrypted with the data key. ChunkRef says whether a stream has one, and
// reads skip it. Salvage finds it, and decrypts the data of a write on the drives.
//
//	8   a mark
//	1   version, 1
//	1   SpareKind
//	2   0
//	8   the stream's random number
//	8   where in the object the stream began
//	20  SpareName
//	48  the data key, AES-256-GCM under HMAC-SHA256(sealing key, "cairn spare key" stream at bucket write key), nonce 0; zeros if there is none
//	32  0
//
// # Memory
//
// A write uses one segment for a slow body, and 64 KiB for a fast one. In addition, all writes
// together use up to 8 MiB for their digests, and what New allows to read large, fast bodies a MiB
// at a time. A read uses 64 KiB, or 384 KiB while it is given more than 128 KiB at once, and a
// segment that arrived in pieces. Decrypted data keys are remembered: see memory. Chunks that
// clients read repeatedly are kept as they are stored: see Cache.
//
// # Why here
//
// Encrypted data cannot be compressed, so encryption comes after compression. It comes before
// chunks and shards, so that repair, scrub and moves handle stored bytes without knowing a key.
// They continue while a key service is down, and cannot reveal what they cannot read.
//
// Segments have 16 KiB and not 64, because a slow client holds one in memory, and a small range
// request reads one.
//
// The recovery copy of a data key is encrypted with a key derived from the master key, not from the
// bucket key. So an offline reader needs nothing but a small file on each drive with the sealed
// master keys. Repair and moves copy it like all other bytes.
//
// The ID of the bucket key is stored with the data and not with the version, so that the parts of a
// multipart object can be encrypted one by one while they are read. At the end, the version says
// that it is encrypted. From then on, a part without a key is damage and never plain text.
package crypt

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/codec/widegcm"
)

const (
	stored    = metapb.SegmentBytes     // bytes of a full segment on the drives
	opened    = stored - tag            // object bytes in a full segment
	tag       = metapb.TagBytes         //
	batch     = 4                       // segments of a body that are read, and decrypted, at a time
	keyBytes  = 32                      // AES-256
	saltBytes = 16                      //
	sealBytes = 1 + saltBytes + 32 + 16 // length of an encrypted data key

	deriveBytes = 384 // buffer size for derive, sufficient for object keys of about 250 bytes; longer ones need an allocation
)

// KeyBinding identifies the data to which an encrypted data key is bound.
type KeyBinding struct {
	Owner storage.Owner
	Part  uint32 // part number; 0 if the object is not multipart
	Size  int64  // number of bytes in the object or part
}

// Key is the data key of one object or part. It is safe for concurrent use.
type Key struct {
	raw  [keyBytes]byte
	aead cipher.AEAD
}

// NewKey returns a random data key.
func NewKey() *Key {
	k := &Key{}
	rand.Read(k.raw[:])
	k.aead = gcm(&k.raw)
	return k
}

// gcm returns AES-256-GCM with the given key.
func gcm(key *[keyBytes]byte) cipher.AEAD {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		panic(err) // AES accepts every 32-byte key
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}
	return aead
}

// derive returns the HMAC-SHA256 of a text. The caller must leave space for the inner padding before the text.
// crypto/hmac needs six allocations for the same result.
func derive(by *[keyBytes]byte, padded []byte) [keyBytes]byte {
	var outer [sha256.BlockSize + sha256.Size]byte
	inner := padded[:sha256.BlockSize]
	clear(inner)
	copy(inner, by[:])
	copy(outer[:], by[:])
	for i := range inner {
		inner[i] ^= 0x36
		outer[i] ^= 0x5c
	}
	sum := sha256.Sum256(padded)
	copy(outer[sha256.BlockSize:], sum[:])
	return sha256.Sum256(outer[:])
}

// sealer returns the cipher that encrypts the one data key of a place.
func sealer(by *[keyBytes]byte, salt []byte, at *KeyBinding) cipher.AEAD {
	b := make([]byte, sha256.BlockSize, deriveBytes)
	b = append(append(b, "cairn data key"...), salt...)
	b = binary.BigEndian.AppendUint64(b, uint64(at.Owner.Bucket))
	b = append(b, at.Owner.Write[:]...)
	b = binary.BigEndian.AppendUint32(b, at.Part)
	b = binary.BigEndian.AppendUint64(b, uint64(at.Size))
	key := derive(by, append(b, at.Owner.Key...)) // all fields before the key have a fixed length
	return gcm(&key)
}

// Seal returns the data key, encrypted with another key, for the row of the data.
func (k *Key) Seal(by *[32]byte, at KeyBinding) []byte {
	out := make([]byte, 1+saltBytes, sealBytes)
	out[0] = 1
	rand.Read(out[1:])
	var nonce [12]byte
	return sealer(by, out[1:], &at).Seal(out, nonce[:], k.raw[:], nil)
}

// Open decrypts a data key that was encrypted by Seal. It returns Corrupt if the key was encrypted with another key or
// for another place, or was altered.
func Open(by *[32]byte, sealed []byte, at KeyBinding) (*Key, error) {
	if len(sealed) != sealBytes || sealed[0] != 1 {
		return nil, errs.New(errs.Corrupt, "crypt.open", string(at.Owner.Key), "the envelope of its data key is unknown to this version")
	}
	var nonce [12]byte
	k := &Key{}
	if _, err := sealer(by, sealed[1:1+saltBytes], &at).Open(k.raw[:0], nonce[:], sealed[1+saltBytes:], nil); err != nil {
		return nil, errs.New(errs.Corrupt, "crypt.open", string(at.Owner.Key), "its data key was sealed by another key, or for other data, or altered since")
	}
	k.aead = gcm(&k.raw)
	return k, nil
}

// SealInline encrypts data that is stored in a row. It must be called at most once per key.
func (k *Key) SealInline(p []byte) []byte {
	var nonce [12]byte // no segment uses this nonce, because stream numbers are never 0
	return k.aead.Seal(make([]byte, 0, len(p)+tag), nonce[:], p, nil)
}

// OpenInline decrypts the result of SealInline. It returns Corrupt if the bytes were altered or belong to other data.
func (k *Key) OpenInline(p []byte) ([]byte, error) {
	var nonce [12]byte
	out, err := k.aead.Open(nil, nonce[:], p, nil)
	if err != nil {
		return nil, errs.New(errs.Corrupt, "crypt.open", "", "the bytes in the row are not those that were encrypted")
	}
	return out, nil
}

// segmentID distinguishes a segment from all others encrypted with the same key. It consists of the nonce and the
// additional authenticated data.
type segmentID struct {
	nonce [12]byte
	at    [8]byte
}

func (s *segmentID) set(stream, at uint64, n uint32) {
	binary.BigEndian.PutUint64(s.nonce[:8], stream)
	binary.BigEndian.PutUint32(s.nonce[8:], n)
	binary.BigEndian.PutUint64(s.at[:], at)
}

// Chunks is the data plane below this one: chunkio.Plane.
type Chunks interface {
	Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error
	Write(ctx context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error)
	Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
}

// Crypt creates planes. It is safe for concurrent use.
type Crypt struct {
	// Wide decrypts large reads; nil: the standard library does. It must not change after the first read.
	Wide *widegcm.Guard
	// Cache serves the reads that are marked with Caching; nil: the drives do. It must not change after the first read.
	Cache *Cache

	chunks  Chunks
	buffers buffers
	memory  memory
}

// New returns a Crypt on top of the given data plane. All writes together use up to aheadBytes to read large bodies
// ahead. With 0, they only cost more CPU time.
func New(chunks Chunks, aheadBytes int64) *Crypt {
	return &Crypt{chunks: chunks, buffers: buffers{widesMax: aheadBytes / wideBytes}}
}

// With returns the data plane for data that is encrypted with key. Everything it writes begins with a recovery copy of
// key, unless spare is nil.
func (c *Crypt) With(key *Key, spare *RecoveryKey) *Plane {
	return &Plane{crypt: c, key: key, spare: spare}
}

// Plane reads and writes data that is encrypted with one data key. It is safe for concurrent use.
type Plane struct {
	crypt *Crypt
	key   *Key
	spare *RecoveryKey
}

// Rebuild calls Rebuild of chunkio.Plane.
func (p *Plane) Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.crypt.chunks.Rebuild(ctx, owner, ref, indexes)
}

// Follow checks whether chunks are all chunks of one object or part, in order, based on their references. Decryption of
// the segments later proves these references. Error: Corrupt.
func Follow(refs []*metapb.ChunkRef) error {
	var at uint64 // offset in the object
	var last *metapb.ChunkRef
	for i, ref := range refs {
		begins := ref.Segment == 0 && ref.StreamAt == at
		goesOn := last != nil && ref.Stream == last.Stream && ref.StreamAt == last.StreamAt && last.Length%stored == 0 && uint64(ref.Segment) == uint64(last.Segment)+last.Length/stored
		if !ref.Encrypted() || !ref.WellSealed() || !begins && !goesOn {
			return errs.Newf(errs.Corrupt, "crypt.follow", "", "chunk %d of %d is not what follows there", i+1, len(refs))
		}
		at, last = at+ref.ObjectBytes(), ref
	}
	return nil
}
