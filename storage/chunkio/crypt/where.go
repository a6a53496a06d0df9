package crypt

import (
	"bytes"
	"encoding/binary"

	"cairn/proto/metapb"
)

// Where is the information that the first segment of a chunk provides about the chunk.
type Where struct {
	Stream, StreamAt uint64 // 0 if the chunk is not encrypted, as far as can be determined
	Segment          uint32 // the first segment in the chunk
	Key              *Key   // nil if the key is not available
}

// At returns the offset of the chunk in the object or part, if the stream is not compressed.
func (w *Where) At() int64 {
	if w.Segment == 0 {
		return int64(w.StreamAt)
	}
	return int64(w.StreamAt) + int64(w.Segment)*opened - metapb.SpareBytes
}

// Before returns the position that is n stored bytes earlier. n must be a multiple of the segment size.
func (w *Where) Before(n int64) Where {
	earlier := *w
	if w.Stream != 0 {
		earlier.Segment -= uint32(n / stored)
	}
	return earlier
}

// Opened returns how many bytes of content the next n stored bytes have.
func (w *Where) Opened(n int64) int64 {
	if w.Stream == 0 || n == 0 {
		return n
	}
	n -= (n + stored - 1) / stored * tag
	if w.Segment == 0 {
		n -= metapb.SpareBytes
	}
	return n
}

// Means sets the encryption fields of a reference to the chunk.
func (w *Where) Means(ref *metapb.ChunkRef) {
	ref.Stream, ref.StreamAt, ref.Segment, ref.Spare = w.Stream, w.StreamAt, w.Segment, w.Stream != 0
}

// Offer sets a data key to try for streams whose recovery copy does not provide one: the key from the row. After Offer,
// Learn needs whole segments.
func (s *Salvage) Offer(key *Key) { s.offered = key }

// Where returns the position of a chunk that begins with head, its first segment, and stores length bytes. Call Learn
// for the beginnings of all chunks first. Error: Unavailable, if the position depends on a key that is not available.
func (s *Salvage) Where(head []byte, length uint64) (Where, error) {
	plain, err := s.begin(head)
	if plain {
		return Where{}, nil
	}
	if err != nil && !bytes.HasPrefix(head, recoveryMark[:]) {
		return Where{}, err
	}
	f := &s.streams[s.next.stream]
	w := Where{Stream: f.stream, StreamAt: f.at, Segment: s.next.n, Key: f.key}
	s.next.n += uint32(length / stored) // the next chunk usually continues there
	return w, nil
}

// tryOffered tries the offered key for the stream that Learn added last.
func (s *Salvage) tryOffered(head []byte) {
	f := &s.streams[len(s.streams)-1]
	if f.key != nil || s.offered == nil {
		return
	}
	f.key = s.offered
	if _, ok := s.segmentAt(nil, head[:min(len(head), stored)], segmentPlace{stream: len(s.streams) - 1}); !ok {
		f.key = nil
		return
	}
	f.why = nil
}

// Is reports whether both keys are identical.
func (k *Key) Is(o *Key) bool { return k != nil && o != nil && k.raw == o.raw }

// streamOf returns the stream that begins with the given recovery copy.
func streamOf(head []byte) (stream, at uint64) {
	return binary.BigEndian.Uint64(head[12:]), binary.BigEndian.Uint64(head[20:])
}
