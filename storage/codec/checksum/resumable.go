package checksum

import (
	"encoding"
	"encoding/binary"
	"hash"
)

// The libraries marshal an MD5 or a SHA-256 as a mark, the words of the state, a block, and the length.
const (
	markBytes   = 4
	wordBytes   = 4
	lengthBytes = 8
	wordsMax    = 8
)

// libraryChanged is the text of a panic that makes the tests fail if a new version of a library has another layout.
const libraryChanged = "checksum: the marshaled state of a hash has changed"

// resumable is an MD5 or a SHA-256 of a library whose state can be advanced in a lane between two blocks.
type resumable struct {
	hash hash.Hash
	size int64 // bytes hashed so far

	marshaled []byte // not nil while words is the state, and hash is outdated
	words     [wordsMax]uint32
}

func (r *resumable) exists() bool { return r.hash != nil }

func (r *resumable) write(p []byte) {
	r.resume()
	r.hash.Write(p)
	r.size += int64(len(p))
}

// sum appends the value of the hash to b.
func (r *resumable) sum(b []byte) []byte {
	r.resume()
	return r.hash.Sum(b)
}

// suspend moves the state to words, and returns them. size must be a multiple of blockBytes.
func (r *resumable) suspend() *[wordsMax]uint32 {
	if r.marshaled != nil {
		return &r.words
	}
	marshaled, err := r.hash.(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil || len(marshaled) != markBytes+r.hash.Size()+blockBytes+lengthBytes {
		panic(libraryChanged)
	}
	for i := range r.hash.Size() / wordBytes {
		r.words[i] = binary.BigEndian.Uint32(marshaled[markBytes+i*wordBytes:])
	}
	r.marshaled = marshaled
	return &r.words
}

// resume moves the state back to the library.
func (r *resumable) resume() {
	if r.marshaled == nil {
		return
	}
	for i := range r.hash.Size() / wordBytes {
		binary.BigEndian.PutUint32(r.marshaled[markBytes+i*wordBytes:], r.words[i])
	}
	binary.BigEndian.PutUint64(r.marshaled[len(r.marshaled)-lengthBytes:], uint64(r.size))
	if r.hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(r.marshaled) != nil {
		panic(libraryChanged)
	}
	r.marshaled = nil
}
