package repository

import (
	"bytes"
	"encoding/binary"
	"iter"
)

// PackUse says what rows need of a pack.
type PackUse struct {
	Pack       FileID
	Repository ID
	Bytes      int64
	End        int64 // of the last extent
	Only       bool  // the store has no copy of some of these bytes on its drives
	Tiered     bool  // some are the copy of data in another repository, so uploading them again would cost a download
}

// PackUses is a list of PackUse, which takes about 18 bytes for each. It stays encoded in memory: see the package comment.
type PackUses []byte

// The flags of an encoded PackUse.
const (
	useOnly      = 1 << iota
	useHasOrigin // its repository or its writer differs from those of the previous one
	useTiered
)

const (
	writerBytes = len(Writer{})
	originBytes = 8 + writerBytes
)

// EncodePackUses returns a list of uses.
func EncodePackUses(uses iter.Seq[PackUse]) PackUses {
	var out []byte
	var last PackUse
	for use := range uses {
		flags := len(out)
		out = append(out, 0)
		if use.Only {
			out[flags] |= useOnly
		}
		if use.Tiered {
			out[flags] |= useTiered
		}
		if use.Repository != last.Repository || use.Pack.Writer() != last.Pack.Writer() {
			out[flags] |= useHasOrigin
			out = binary.BigEndian.AppendUint64(out, uint64(use.Repository))
			out = append(out, use.Pack[:writerBytes]...)
		}
		out = append(out, use.Pack[writerBytes:]...)
		out = binary.AppendVarint(out, use.Bytes)
		out = binary.AppendVarint(out, use.End-use.Bytes)
		last = use
	}
	return bytes.Clone(out) // without the spare capacity
}

// All yields the uses. Repository.Manifest has checked that they are well formed.
func (u PackUses) All() iter.Seq[PackUse] {
	return func(yield func(PackUse) bool) { u.decode(yield) }
}

func (u PackUses) isWellFormed() bool { return u.decode(func(PackUse) bool { return true }) }

// decode reports whether it has reached the end.
func (u PackUses) decode(yield func(PackUse) bool) bool {
	var use PackUse
	for len(u) > 0 {
		flags := u[0]
		u = u[1:]
		if flags&useHasOrigin != 0 {
			if len(u) < originBytes {
				return false
			}
			use.Repository = ID(binary.BigEndian.Uint64(u))
			copy(use.Pack[:], u[originBytes-writerBytes:originBytes])
			u = u[originBytes:]
		}
		u = u[copy(use.Pack[writerBytes:], u):]
		size, n := binary.Varint(u)
		if n <= 0 {
			return false
		}
		gap, m := binary.Varint(u[n:])
		if m <= 0 {
			return false
		}
		u = u[n+m:]
		use.Bytes, use.End = size, size+gap
		use.Only, use.Tiered = flags&useOnly != 0, flags&useTiered != 0
		if !yield(use) {
			return false
		}
	}
	return true
}
