package storage

import (
	"encoding/binary"
	"encoding/hex"
	"math/bits"
)

// WriteID identifies one write (a PUT, a part, a copy) among those of its key. The gateway generates it.
//
// Every frame names its write, and repairs, moves and rewrites keep that name. So the ID also describes the write, for
// a reader that has only the drives. It consists of two big-endian words:
//
//	first   random bits, then the n bits of the size. Small writes are frequent, and get the most random bits
//	second  a mark (14 bits), the WriteKind minus 1 (2), the time or a part's upload and number (42), and n (6)
//
// The IDs of uploads, and all IDs from before 0.7.0, are random. About one in 60,000 of them looks like a description.
type WriteID [16]byte

func (w WriteID) String() string { return hex.EncodeToString(w[:]) }
func (w WriteID) IsZero() bool   { return w == WriteID{} }

// WriteKind says what the data of a write is.
type WriteKind uint8

// Kinds of writes.
const (
	WriteUnknown  WriteKind = iota // an object or a part: the ID is random
	WriteObject                    // a whole object
	WriteForm                      // a whole object whose size was known only near its end
	WritePart                      // a part of a multipart upload
	WritePartList                  // the PartList of a completed upload
)

// WriteInfo is what a WriteID says about its write.
type WriteInfo struct {
	Kind   WriteKind
	Size   int64     // bytes before compression and encryption. WriteForm: a lower limit that lies in the last chunk
	TimeMS int64     // when the version was written, in Unix ms; not for parts
	Upload UploadTag // only for parts
	Part   int       // only for parts
}

// UploadTag tells the uploads of one key apart. It has 28 bits.
type UploadTag uint32

// UploadTag returns the tag of the upload that has this write ID.
func (w WriteID) UploadTag() UploadTag { return UploadTag(binary.BigEndian.Uint32(w[:]) >> 4) }

const (
	writeMark      = 0x2c71
	writeKindBits  = 2
	writeFieldBits = 42
	writeWidthBits = 6
	partNumberBits = 14
	// partListMark replaces the first random bits. The server treats these writes differently, so no random ID may pass for one.
	partListMark = "\xc7PL"
)

// ID returns the ID of such a write. The size must be at most PutBytesMax.
func (i WriteInfo) ID(random uint64) (w WriteID) {
	field := uint64(max(i.TimeMS, 0))
	if i.Kind == WritePart {
		field = uint64(i.Upload)<<partNumberBits | uint64(i.Part)
	}
	width := bits.Len64(uint64(i.Size))
	word := writeMark<<writeKindBits | uint64(i.Kind-1)
	word = word<<writeFieldBits | lowBits(field, writeFieldBits)
	word = word<<writeWidthBits | lowBits(uint64(width), writeWidthBits)
	binary.BigEndian.PutUint64(w[:], random<<width|uint64(i.Size))
	binary.BigEndian.PutUint64(w[8:], word)
	if i.Kind == WritePartList {
		copy(w[:], partListMark)
	}
	return w
}

// Info returns the description in the ID, or the zero value if it has none.
func (w WriteID) Info() WriteInfo {
	word := binary.BigEndian.Uint64(w[8:])
	width := int(lowBits(word, writeWidthBits))
	field := lowBits(word>>writeWidthBits, writeFieldBits)
	head := word >> (writeWidthBits + writeFieldBits)
	size := lowBits(binary.BigEndian.Uint64(w[:]), width)
	info := WriteInfo{Kind: WriteKind(lowBits(head, writeKindBits)) + 1, Size: int64(size)}
	switch {
	case head>>writeKindBits != writeMark || bits.Len64(size) != width || size > PutBytesMax:
		return WriteInfo{}
	case info.Kind == WritePartList && string(w[:len(partListMark)]) != partListMark:
		return WriteInfo{}
	case info.Kind == WritePart:
		info.Upload, info.Part = UploadTag(field>>partNumberBits), int(lowBits(field, partNumberBits))
	default:
		info.TimeMS = int64(field)
	}
	return info
}

func lowBits(v uint64, n int) uint64 { return v & (1<<n - 1) }
