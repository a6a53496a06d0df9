package compress

import (
	"encoding/binary"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Layout of the seek table.
const (
	skippableMagic = 0x184D2A5E
	seekableMagic  = 0x8F92EAB1
	tableHead      = 8
	tableEntry     = 8
	tableFoot      = 9
	reservedBits   = 0xfc // in the flags: the checksum flag and the bits that must be 0
)

// framesOf returns the number of frames, of frame bytes each, for raw bytes of an object.
func framesOf(raw, frame int64) int { return int((raw + frame - 1) / frame) }

// storedMost returns an upper limit for the stored size of a frame with the given number of object bytes.
func storedMost(frame int64) int64 { return frame + frame/8 + 1<<10 }

// tableLen returns the length of the table for the given number of frames.
func tableLen(frames int) int64 { return tableHead + tableEntry*int64(frames) + tableFoot }

// rawLen returns the number of object bytes in frame i of a chunk with raw object bytes.
func rawLen(raw, frame int64, i int) int { return int(min(raw-int64(i)*frame, frame)) }

// appendTable appends the table for frames with the given stored lengths.
func appendTable(b []byte, raw, frame int64, stored []int) []byte {
	b = binary.LittleEndian.AppendUint32(b, skippableMagic)
	b = binary.LittleEndian.AppendUint32(b, uint32(tableLen(len(stored))-tableHead))
	for i, n := range stored {
		b = binary.LittleEndian.AppendUint32(b, uint32(n))
		b = binary.LittleEndian.AppendUint32(b, uint32(rawLen(raw, frame, i)))
	}
	b = binary.LittleEndian.AppendUint32(b, uint32(len(stored)))
	b = append(b, 0)
	return binary.LittleEndian.AppendUint32(b, seekableMagic)
}

// parseTable parses the table of a chunk that stores raw object bytes in stored bytes. It returns the start of each
// frame, followed by the start of the table. It returns Corrupt if the table differs from what appendTable writes for
// frames of frame bytes.
func parseTable(b []byte, raw, stored, frame int64) ([]int64, error) {
	n := framesOf(raw, frame)
	le := binary.LittleEndian
	foot := len(b) - tableFoot
	switch {
	case int64(len(b)) != tableLen(n):
		return nil, errs.Newf(errs.Corrupt, "compress.table", "", "%d bytes for %d frames", len(b), n)
	case le.Uint32(b) != skippableMagic || int(le.Uint32(b[4:])) != len(b)-tableHead || le.Uint32(b[foot+5:]) != seekableMagic:
		return nil, errs.New(errs.Corrupt, "compress.table", "", "no seek table")
	case int64(le.Uint32(b[foot:])) != int64(n) || b[foot+4]&reservedBits != 0:
		return nil, errs.Newf(errs.Corrupt, "compress.table", "", "%d frames, flags %x", le.Uint32(b[foot:]), b[foot+4])
	}
	at := make([]int64, 1, n+1)
	for i := range n {
		e := b[tableHead+i*tableEntry:]
		size, holds := int64(le.Uint32(e)), int64(le.Uint32(e[4:]))
		if size == 0 || size > storedMost(frame) || holds != int64(rawLen(raw, frame, i)) {
			return nil, errs.Newf(errs.Corrupt, "compress.table", "", "frame %d: %d bytes for %d", i, size, holds)
		}
		at = append(at, at[i]+size)
	}
	if at[n]+int64(len(b)) != stored {
		return nil, errs.Newf(errs.Corrupt, "compress.table", "", "frames of %d bytes in a chunk of %d", at[n], stored)
	}
	return at, nil
}

// Found detects whether a chunk is compressed if only its bytes are known, not its reference. length is the length of
// the chunk, and read returns n of its bytes, starting at off. Found returns the number of object bytes in the chunk
// (raw) and the frame size for its reference (frame), or 0 if the chunk is not compressed. Uncompressed data of a
// client can look the same; only the data assembled from the chunks can tell them apart.
func Found(length int64, read func(off, n int64) ([]byte, error)) (raw, frame int64, err error) {
	if length <= tableLen(1) {
		return 0, 0, nil
	}
	le := binary.LittleEndian
	foot, err := read(length-tableFoot, tableFoot)
	if err != nil || le.Uint32(foot[5:]) != seekableMagic {
		return 0, 0, err
	}
	n := int64(le.Uint32(foot))
	if n == 0 || n > storage.ChunkBytesMax/metapb.FrameBytesMin || tableLen(int(n)) >= length {
		return 0, 0, nil
	}
	table, err := read(length-tableLen(int(n)), tableLen(int(n)))
	if err != nil {
		return 0, 0, err
	}
	for i := range n {
		raw += int64(le.Uint32(table[tableHead+i*tableEntry+4:]))
	}
	if frame = int64(le.Uint32(table[tableHead+4:])); n == 1 {
		frame = max(frame, frameBytes)
	}
	if frame < metapb.FrameBytesMin || frame > metapb.FrameBytesMax || raw > storage.ChunkBytesMax {
		return 0, 0, nil
	}
	if _, err := parseTable(table, raw, length, frame); err != nil {
		return 0, 0, nil
	}
	return raw, frame, nil
}
