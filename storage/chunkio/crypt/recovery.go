package crypt

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// RecoveryKey encrypts the recovery copies of data keys. Its bytes are as secret as the keys of a store.
type RecoveryKey struct {
	Kind RecoveryKind
	Name RecoveryKeyName
	By   [32]byte // for RecoveryByStore and RecoveryByClient
}

// RecoveryKind defines which party has the key that decrypts a recovery copy.
type RecoveryKind byte

// Kinds of recovery copies.
const (
	RecoveryByStore   RecoveryKind = 0 // the store
	RecoveryByService RecoveryKind = 1 // an external key service: the recovery copy contains no key, only this information
	RecoveryByClient  RecoveryKind = 2 // a client that sends its key with each request
)

// RecoveryKeyName identifies the key of a store that encrypts a recovery copy.
type RecoveryKeyName [20]byte

// recoveryMark is the beginning of every recovery copy. Other data with the same beginning cannot be decrypted as a
// recovery copy.
var recoveryMark = [8]byte{0xc7, 0xa1, 0x12, 0x9e, 'k', 'e', 'y', 0x1a}

const (
	recoveryHead = 8 + 1 + 1 + 2 + 8 + 8 + len(RecoveryKeyName{})
	recoveryEnd  = recoveryHead + keyBytes + tag
)

// sealer returns the cipher that encrypts the one recovery copy of a stream.
func (s *RecoveryKey) sealer(owner *storage.Owner, stream, at uint64) cipher.AEAD {
	b := make([]byte, sha256.BlockSize, deriveBytes)
	b = binary.BigEndian.AppendUint64(append(b, "cairn spare key"...), stream)
	b = binary.BigEndian.AppendUint64(b, at)
	b = binary.BigEndian.AppendUint64(b, uint64(owner.Bucket))
	key := derive(&s.By, append(append(b, owner.Write[:]...), owner.Key...)) // all fields before the key have a fixed length
	return gcm(&key)
}

// seal appends a recovery copy of a data key to dst.
func (s *RecoveryKey) seal(dst []byte, key *Key, owner *storage.Owner, stream, at uint64) []byte {
	dst = append(append(dst, recoveryMark[:]...), 1, byte(s.Kind), 0, 0)
	dst = binary.BigEndian.AppendUint64(dst, stream)
	dst = binary.BigEndian.AppendUint64(dst, at)
	dst = append(dst, s.Name[:]...)
	if s.Kind == RecoveryByService {
		return append(dst, make([]byte, metapb.SpareBytes-recoveryHead)...)
	}
	var nonce [12]byte
	return append(s.sealer(owner, stream, at).Seal(dst, nonce[:], key.raw[:], nil), make([]byte, metapb.SpareBytes-recoveryEnd)...)
}

// Salvage decrypts the data of one write that is left on drives after its row was lost. Only one goroutine may use it.
type Salvage struct {
	owner   storage.Owner
	keys    func(RecoveryKeyName) [][32]byte
	offered *Key
	streams []salvaged
	next    segmentPlace // expected position of the next chunk
}

// salvaged is a stream whose recovery copy was found.
type salvaged struct {
	stream, at uint64
	key        *Key  // nil if the key is not available
	why        error // the reason if key is nil
}

type segmentPlace struct {
	stream int // index in streams
	n      uint32
}

// NewSalvage returns a Salvage. keys returns the store's keys with a name. There may be several: after the metadata was
// restored from a backup, a new version of a master key can have the number of a lost one.
func NewSalvage(owner storage.Owner, keys func(RecoveryKeyName) [][32]byte) *Salvage {
	return &Salvage{owner: owner, keys: keys}
}

// Learn takes the first bytes of a chunk: at least metapb.SpareBytes, or all of a shorter chunk. If a write has several
// chunks, call Learn for all of them before anything else, because they may come in any order. Learn reports whether an
// encrypted stream begins in the chunk.
func (s *Salvage) Learn(head []byte) bool {
	if len(head) <= metapb.SpareBytes+tag || !bytes.HasPrefix(head, recoveryMark[:]) {
		return false
	}
	f := salvaged{}
	f.stream, f.at = streamOf(head)
	for _, known := range s.streams {
		if known.stream == f.stream && known.at == f.at {
			return true
		}
	}
	spare := RecoveryKey{Kind: RecoveryKind(head[9]), Name: RecoveryKeyName(head[28:])}
	f.key, f.why = s.open(&spare, head[:metapb.SpareBytes], &f)
	s.streams = append(s.streams, f)
	s.tryOffered(head)
	return true
}

func (s *Salvage) open(spare *RecoveryKey, head []byte, f *salvaged) (*Key, error) {
	refuse := func(why string) error { return errs.New(errs.Unavailable, "salvage", string(s.owner.Key), why) }
	switch {
	case head[8] != 1 || spare.Kind > RecoveryByClient:
		return nil, refuse("it is encrypted as only a later release knows")
	case spare.Kind == RecoveryByService:
		return nil, refuse(fmt.Sprintf("it is encrypted by the master key %x, which is in a key service", spare.Name[:16]))
	case spare.Kind == RecoveryByClient:
		return nil, refuse("it is encrypted by SSE-C: only its client has the key")
	}
	keys := s.keys(spare.Name)
	if len(keys) == 0 {
		return nil, refuse("it is encrypted, and its key is not among those that were given")
	}
	for _, by := range keys {
		spare.By = by
		var nonce [12]byte
		k := &Key{}
		if _, err := spare.sealer(&s.owner, f.stream, f.at).Open(k.raw[:0], nonce[:], head[recoveryHead:recoveryEnd], nil); err == nil {
			k.aead = gcm(&k.raw)
			return k, nil
		}
	}
	return nil, refuse("its key was sealed by another one, or for other data")
}

// Chunk returns a writer that takes the stored bytes of a chunk and writes their contents to dst. Close ends the chunk.
// Unencrypted data is passed on unchanged, because a write that was encrypted later can have both kinds of chunks. An
// encrypted chunk without a recovery copy cannot be distinguished from unencrypted data. Errors: Unavailable if the key
// is not available, Corrupt, errors of dst.
func (s *Salvage) Chunk(dst io.Writer) *SalvagedChunk { return &SalvagedChunk{s: s, dst: dst} }

// Skip notes that n stored bytes, a multiple of the segment size, are missing before the next chunk. This saves a search.
func (s *Salvage) Skip(n int64) { s.next.n += uint32(n / stored) }

// SalvagedChunk decrypts one chunk: see Salvage.Chunk.
type SalvagedChunk struct {
	where Where
	s     *Salvage
	dst   io.Writer
	part  []byte // part of a segment
	begun bool
	plain bool
	out   []byte
}

// Write implements io.Writer.
func (c *SalvagedChunk) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if c.plain {
			_, err := c.dst.Write(rest)
			return len(p), err
		}
		n := min(len(rest), stored-len(c.part))
		c.part, rest = append(c.part, rest[:n]...), rest[n:]
		if len(c.part) == stored {
			if err := c.segment(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

// Where returns the position of the chunk, once its first segment was written.
func (c *SalvagedChunk) Where() Where { return c.where }

// Close writes the remaining data.
func (c *SalvagedChunk) Close() error {
	if len(c.part) == 0 {
		return nil
	}
	return c.segment()
}

// segment writes the contents of a segment to dst.
func (c *SalvagedChunk) segment() (err error) {
	p := c.part
	c.part = c.part[:0]
	if !c.begun {
		c.begun = true
		if c.plain, err = c.s.begin(p); err != nil {
			return err
		}
		if c.plain {
			_, err = c.dst.Write(p)
			return err
		}
		f := &c.s.streams[c.s.next.stream]
		c.where = Where{Stream: f.stream, StreamAt: f.at, Segment: c.s.next.n, Key: f.key}
	}
	out, ok := c.s.segmentAt(c.out[:0], p, c.s.next)
	if !ok {
		return errs.New(errs.Corrupt, "salvage", string(c.s.owner.Key), "a segment was altered, or belongs elsewhere")
	}
	c.out = out
	c.s.next.n++
	_, err = c.dst.Write(out)
	return err
}

// segmentsMax is greater than the number of segments in any stream.
const segmentsMax = storage.PutBytesMax/opened + 2

// begin finds the position of a chunk whose first segment is p.
func (s *Salvage) begin(p []byte) (plain bool, err error) {
	if s.Learn(p) {
		stream, at := streamOf(p)
		for i, f := range s.streams {
			if f.stream == stream && f.at == at {
				s.next = segmentPlace{stream: i}
				return false, f.why
			}
		}
	}
	if len(s.streams) == 0 {
		return true, nil
	}
	if _, ok := s.segmentAt(nil, p, s.next); ok {
		return false, nil
	}
	for i, f := range s.streams { // the ID of a chunk that was moved sorts after the chunks that follow it in the stream
		if err = f.why; err != nil {
			continue
		}
		for n := uint32(0); n < segmentsMax; n += batch { // chunks are divided at stripes
			if _, ok := s.segmentAt(nil, p, segmentPlace{i, n}); ok {
				s.next = segmentPlace{i, n}
				return false, nil
			}
		}
	}
	return err == nil, err
}

// segmentAt decrypts a segment, assuming the given position.
func (s *Salvage) segmentAt(dst, p []byte, at segmentPlace) ([]byte, bool) {
	f := &s.streams[at.stream]
	if f.key == nil {
		return nil, false
	}
	if at.n == 0 {
		if len(p) < metapb.SpareBytes {
			return nil, false
		}
		p = p[metapb.SpareBytes:]
	}
	var id segmentID
	id.set(f.stream, f.at, at.n)
	out, err := f.key.aead.Open(dst, id.nonce[:], p, id.at[:])
	return out, err == nil
}
