// Package extent is the format of extents, the large append-only files in which a drive stores
// shards, and a scanner that reads them, even if they are damaged. It writes nothing and has no
// index: storage/drive does that.
//
// # Format
//
// All numbers are little endian. An extent is a file header followed by frames.
//
// The file header takes the first 4096 bytes. There are two copies, at 0 and at 2048. If both are
// lost, as with a sector of 4 KiB, FindSalt derives what a scan needs from the frames:
//
//	 0  8  magic "\x89cairnX\n"
//	 8  4  version (1)
//	12  4  extent number, as in the file's name
//	16 16  drive id
//	32  8  salt, a number for each extent that clients cannot guess
//	40  8  when it was begun, unix ms (for information)
//	48  4  CRC32C of the 48 bytes before
//
// A frame begins at a multiple of 8 bytes. So its fields are aligned, the scanner looks for the
// next frame in steps of 8, and one word distinguishes frames from the zeros between them (padding,
// holes). A frame consists of a header, a payload, and zeros up to the next multiple of 8. The
// header begins with the same fields for all types and versions, so that a frame of a later release
// can be skipped:
//
//	 0  4  magic "\xf1CFR"
//	 4  1  version (1)
//	 5  1  type: 1 shard, 2 tombstones, 3 epochs, 4 releases
//	 6  2  flags, 0: bits 0-3 will name a compression, 4-7 an encryption of the payload
//	 8  4  length of the header, a multiple of 8
//	12  4  length of the payload, 1 to 16 MiB
//	16  4  CRC32C of the header without these 4 bytes, xor a hash of salt and offset
//	20  4  offset in this extent before which all was synced when this frame was written
//
// The hash in the checksum makes a frame valid only in its extent and at its offset: the bytes of
// an extent that a client stored as an object cannot pass for frames.
//
// The header of a shard frame continues with:
//
//	24  4  placement group
//	28  2  stripe
//	30  1  index
//	31  1  k
//	32  1  m
//	33  1  1 if the object key is hidden by a key of the drive, otherwise 0
//	34  2  length of the object key
//	36  4  bytes of a full stripe
//	40 16  chunk id
//	56  8  epoch
//	64  8  bytes of the chunk, 0 if not known when it was written
//	72  8  bucket id
//	80 16  write id
//	96  8  0, for the length before compression and the id of an encryption key
//	104    object key, zeros up to a multiple of 4
//
// Then, for all types, follow the CRC32C of each 64 KiB of the payload (4 bytes each) and zeros up
// to a multiple of 8.
//
// The payload depends on the type. A shard frame contains the shard. A tombstone frame contains a
// list of removed chunks: placement group (4), chunk ID (16), time of the removal in unix ms (8).
// An epoch frame contains a list of placement group (4) and epoch (8). A release frame contains a
// list of chunks whose shards in earlier frames no longer count: placement group (4), chunk ID
// (16). Release frames exist from format 2 on. The first release would skip them, but it does not
// start on a drive that names a later format.
package extent

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"cairn/storage"
)

// Sizes and offsets of the format.
const (
	FileHeaderBytes = 4096     // offset of the first frame
	Align           = 8        // alignment of frames
	PayloadBytesMax = 16 << 20 // per frame
	HeaderBytesMax  = 104 + storage.KeyBytesMax + 4*PayloadBytesMax/storage.BlockBytes
	TombstoneBytes  = 28      // per entry of a tombstone frame
	EpochBytes      = 12      // per entry of an epoch frame
	ReleaseBytes    = 20      // per entry of a release frame
	SizeBytesMax    = 4 << 30 // offsets in an extent have 32 bits

	version     = 1
	commonBytes = 24  // length of the fields of a frame header that are the same for all types
	shardBytes  = 104 // length of the header of a shard frame before the object key
	fileBytes   = 52  // length of a file header
	secondCopy  = 2048
	hiddenAt    = 33 // in the header of a shard frame
)

// Type is the type of a frame.
type Type uint8

// Types of frames.
const (
	Shard      Type = 1
	Tombstones Type = 2
	Epochs     Type = 3
	Releases   Type = 4
)

func (t Type) String() string {
	switch t {
	case Shard:
		return "shard"
	case Tombstones:
		return "tombstones"
	case Epochs:
		return "epochs"
	case Releases:
		return "releases"
	}
	return "type " + strconv.Itoa(int(t))
}

const (
	fileMagic  = "\x89cairnX\n"
	frameMagic = 'C'<<8 | 'F'<<16 | 'R'<<24 | 0xf1 // as a little-endian number
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC32C of p.
func Checksum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }

// Name returns the file name of an extent. It begins with the number in 8 hex digits, so that names sort like numbers.
func Name(number uint32) string { return fmt.Sprintf("%08x.extent", number) }

// ParseName parses the result of Name.
func ParseName(name string) (number uint32, ok bool) {
	hex, ok := strings.CutSuffix(name, ".extent")
	if !ok || len(hex) != 8 {
		return 0, false
	}
	n, err := strconv.ParseUint(hex, 16, 32)
	return uint32(n), err == nil && Name(uint32(n)) == name
}

// FileHeader is the header of an extent.
type FileHeader struct {
	Number  uint32
	Drive   storage.DriveID
	Salt    uint64
	BegunMS int64
}

// Encode returns the first FileHeaderBytes of the file.
func (h FileHeader) Encode() []byte {
	b := make([]byte, FileHeaderBytes)
	copy(b, fileMagic)
	binary.LittleEndian.PutUint32(b[8:], version)
	binary.LittleEndian.PutUint32(b[12:], h.Number)
	copy(b[16:], h.Drive[:])
	binary.LittleEndian.PutUint64(b[32:], h.Salt)
	binary.LittleEndian.PutUint64(b[40:], uint64(h.BegunMS))
	binary.LittleEndian.PutUint32(b[48:], Checksum(b[:48]))
	copy(b[secondCopy:], b[:fileBytes])
	return b
}

// ErrVersion means that a newer version of cairn wrote the data.
var ErrVersion = errors.New("extent: written by a later release")

// ErrDamaged means that the bytes differ from what was written.
var ErrDamaged = errors.New("extent: damaged")

// ErrShort means that more bytes are needed.
var ErrShort = errors.New("extent: short")

// ParseFileHeader parses the header from the first bytes of a file, ideally FileHeaderBytes. It returns ErrDamaged if
// neither copy is intact, or ErrVersion.
func ParseFileHeader(b []byte) (FileHeader, error) {
	for _, at := range []int{0, secondCopy} {
		if len(b) < at+fileBytes {
			continue
		}
		c := b[at : at+fileBytes]
		if string(c[:8]) != fileMagic || binary.LittleEndian.Uint32(c[48:]) != Checksum(c[:48]) {
			continue
		}
		if binary.LittleEndian.Uint32(c[8:]) != version {
			return FileHeader{}, ErrVersion
		}
		return FileHeader{
			Number:  binary.LittleEndian.Uint32(c[12:]),
			Drive:   storage.DriveID(c[16:32]),
			Salt:    binary.LittleEndian.Uint64(c[32:]),
			BegunMS: int64(binary.LittleEndian.Uint64(c[40:])),
		}, nil
	}
	return FileHeader{}, ErrDamaged
}

// Blocks returns the number of checksums for a payload of n bytes.
func Blocks(n int) int { return (n + storage.BlockBytes - 1) / storage.BlockBytes }

// Padded returns n rounded up to the alignment of frames.
func Padded(n int) int { return (n + Align - 1) &^ (Align - 1) }

// AppendShard appends the header of a shard frame to dst, except the fields that Seal sets. It reads the payload once,
// to compute its checksums. The caller must have checked the limits: 1 <= len(payload) <= PayloadBytesMax, len(key) <=
// KeyBytesMax.
func AppendShard(dst []byte, h *storage.ShardHeader, payload []byte) []byte {
	at := len(dst)
	dst = append(dst, make([]byte, shardBytes)...)
	b := dst[at:]
	binary.LittleEndian.PutUint32(b[24:], uint32(h.ID.PG))
	binary.LittleEndian.PutUint16(b[28:], h.ID.Stripe)
	b[30], b[31], b[32] = h.ID.Index, h.Layout.Scheme.K, h.Layout.Scheme.M
	binary.LittleEndian.PutUint16(b[34:], uint16(len(h.Owner.Key)))
	binary.LittleEndian.PutUint32(b[36:], uint32(h.Layout.StripeBytes))
	copy(b[40:], h.ID.Chunk[:])
	binary.LittleEndian.PutUint64(b[56:], uint64(h.Epoch))
	binary.LittleEndian.PutUint64(b[64:], uint64(h.Layout.Length))
	binary.LittleEndian.PutUint64(b[72:], uint64(h.Owner.Bucket))
	copy(b[80:], h.Owner.Write[:])
	dst = append(dst, h.Owner.Key...)
	for (len(dst)-at)%4 != 0 {
		dst = append(dst, 0)
	}
	return finish(dst, at, Shard, payload)
}

// KeyIn returns the object key in a header from AppendShard, as a slice of the header.
func KeyIn(header []byte) []byte {
	return header[shardBytes : shardBytes+int(binary.LittleEndian.Uint16(header[34:]))]
}

// MarkHidden records in such a header that the key was encrypted. Call it before Seal.
func MarkHidden(header []byte) { header[hiddenAt] = 1 }

// IsHidden reports whether MarkHidden was called for such a header.
func IsHidden(header []byte) bool { return header[hiddenAt] != 0 }

// AppendList appends the header of a frame to dst, except the fields that Seal sets. It supports all types except
// Shard.
func AppendList(dst []byte, t Type, payload []byte) []byte {
	at := len(dst)
	dst = append(dst, make([]byte, commonBytes)...)
	return finish(dst, at, t, payload)
}

// finish appends the checksums of the payload and fills in the common fields.
func finish(dst []byte, at int, t Type, payload []byte) []byte {
	for p := payload; len(p) > 0; {
		n := min(len(p), storage.BlockBytes)
		dst = binary.LittleEndian.AppendUint32(dst, Checksum(p[:n]))
		p = p[n:]
	}
	for (len(dst)-at)%Align != 0 {
		dst = append(dst, 0)
	}
	b := dst[at:]
	binary.LittleEndian.PutUint32(b, frameMagic)
	b[4], b[5] = version, byte(t)
	binary.LittleEndian.PutUint32(b[8:], uint32(len(b)))
	binary.LittleEndian.PutUint32(b[12:], uint32(len(payload)))
	return dst
}

// Seal makes a header valid at offset off of the extent with this salt. The header comes from AppendShard or
// AppendList, or was read from another location. All bytes of the extent before durable must be known to be synced.
func Seal(header []byte, salt uint64, off, durable int64) {
	binary.LittleEndian.PutUint32(header[20:], uint32(durable))
	binary.LittleEndian.PutUint32(header[16:], headerSum(header)^place(salt, off))
}

func headerSum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:16], castagnoli), castagnoli, b[20:])
}

const offsetFactor = 0x9e3779b97f4a7c15

// place returns a hash of a frame's location (the finalizer of splitmix64).
func place(salt uint64, off int64) uint32 {
	z := salt + uint64(off)*offsetFactor
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return uint32((z ^ z>>31) >> 32)
}

// Header is the header of a frame that was read.
type Header struct {
	Type       Type
	Version    uint8
	Flags      uint16
	Bytes      int   // length of the header
	PayloadLen int   // length of the payload
	Durable    int64 // the extent was synced up to this offset when the frame was written
	Shard      storage.ShardHeader
	Hidden     bool   // the owner's key is encrypted: see MarkHidden
	Sums       []byte // checksums of the payload's blocks, 4 bytes each; nil if not Known
	Known      bool   // this version supports the type, version and flags
}

// FrameBytes returns the length of the entire frame, including padding.
func (h *Header) FrameBytes() int64 { return int64(h.Bytes + Padded(h.PayloadLen)) }

// ParseHeader parses the frame header at the start of b, which was read from offset off of the extent with this salt.
// Sums is a slice of b. ParseHeader returns ErrShort if b ends before the header (HeaderBytesMax bytes are always
// enough), and ErrDamaged if no valid frame begins here. For a frame that only a newer version supports, Known is false
// and only the common fields are set.
func ParseHeader(b []byte, salt uint64, off int64) (h Header, err error) {
	if len(b) < commonBytes {
		return h, ErrShort
	}
	if binary.LittleEndian.Uint32(b) != frameMagic {
		return h, ErrDamaged
	}
	h.Version, h.Type = b[4], Type(b[5])
	h.Flags = binary.LittleEndian.Uint16(b[6:])
	n, payload := binary.LittleEndian.Uint32(b[8:]), binary.LittleEndian.Uint32(b[12:])
	if n < commonBytes || n > HeaderBytesMax || n%Align != 0 || payload == 0 || payload > PayloadBytesMax {
		return h, ErrDamaged
	}
	if len(b) < int(n) {
		return h, ErrShort
	}
	b = b[:n:n]
	if binary.LittleEndian.Uint32(b[16:]) != headerSum(b)^place(salt, off) {
		return h, ErrDamaged
	}
	h.Bytes, h.PayloadLen = int(n), int(payload)
	h.Durable = int64(binary.LittleEndian.Uint32(b[20:]))
	if h.Version != version || h.Flags != 0 || h.Type < Shard || h.Type > Releases {
		return h, nil
	}
	at := commonBytes
	if h.Type == Shard {
		if at, err = parseShard(b, &h.Shard); err != nil {
			return h, err
		}
		h.Hidden = b[hiddenAt] != 0
	}
	sums := 4 * Blocks(h.PayloadLen)
	if Padded(at+sums) != len(b) {
		return h, ErrDamaged
	}
	h.Sums, h.Known = b[at:at+sums:at+sums], true
	return h, nil
}

// parseShard parses the fields of a shard frame and returns the offset of the checksums.
func parseShard(b []byte, s *storage.ShardHeader) (int, error) {
	if len(b) < shardBytes {
		return 0, ErrDamaged
	}
	keyLen := int(binary.LittleEndian.Uint16(b[34:]))
	if keyLen > storage.KeyBytesMax || shardBytes+keyLen > len(b) {
		return 0, ErrDamaged
	}
	*s = storage.ShardHeader{
		ID: storage.ShardID{
			PG:     storage.PGID(binary.LittleEndian.Uint32(b[24:])),
			Chunk:  storage.ChunkID(b[40:56]),
			Stripe: binary.LittleEndian.Uint16(b[28:]),
			Index:  b[30],
		},
		Epoch: storage.Epoch(binary.LittleEndian.Uint64(b[56:])),
		Owner: storage.Owner{
			Bucket: storage.BucketID(binary.LittleEndian.Uint64(b[72:])),
			Key:    storage.Key(b[shardBytes : shardBytes+keyLen]),
			Write:  storage.WriteID(b[80:96]),
		},
		Layout: storage.Layout{
			Scheme:      storage.Scheme{K: b[31], M: b[32]},
			StripeBytes: int(binary.LittleEndian.Uint32(b[36:])),
			Length:      int64(binary.LittleEndian.Uint64(b[64:])),
		},
	}
	return (shardBytes + keyLen + 3) &^ 3, nil
}

// Verify checks blocks of a payload. p contains the payload from byte first*BlockBytes up to the end of a block or of
// the payload. Verify returns the first block that does not match its checksum in sums, or -1.
func Verify(sums []byte, first int, p []byte) (bad int) {
	for i := first; len(p) > 0; i++ {
		n := min(len(p), storage.BlockBytes)
		if binary.LittleEndian.Uint32(sums[4*i:]) != Checksum(p[:n]) {
			return i
		}
		p = p[n:]
	}
	return -1
}

// Tombstone is one entry of a tombstone frame.
type Tombstone struct {
	storage.ChunkRemoval
	RemovedMS int64 // Unix ms, by the clock of the drive's node
}

// AppendTombstone appends an entry to the payload of a tombstone frame.
func AppendTombstone(dst []byte, t Tombstone) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(t.PG))
	dst = append(dst, t.Chunk[:]...)
	return binary.LittleEndian.AppendUint64(dst, uint64(t.RemovedMS))
}

// ParseTombstones parses the payload of a tombstone frame.
func ParseTombstones(p []byte) ([]Tombstone, error) {
	if len(p)%TombstoneBytes != 0 {
		return nil, ErrDamaged
	}
	ts := make([]Tombstone, 0, len(p)/TombstoneBytes)
	for ; len(p) > 0; p = p[TombstoneBytes:] {
		ts = append(ts, Tombstone{
			PG: storage.PGID(binary.LittleEndian.Uint32(p)), Chunk: storage.ChunkID(p[4:20]),
			RemovedMS: int64(binary.LittleEndian.Uint64(p[20:])),
		})
	}
	return ts, nil
}

// Epoch is one entry of an epoch frame.
type Epoch struct {
	PG    storage.PGID
	Epoch storage.Epoch
}

// AppendEpoch appends an entry to the payload of an epoch frame.
func AppendEpoch(dst []byte, e Epoch) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(e.PG))
	return binary.LittleEndian.AppendUint64(dst, uint64(e.Epoch))
}

// ParseEpochs parses the payload of an epoch frame.
func ParseEpochs(p []byte) ([]Epoch, error) {
	if len(p)%EpochBytes != 0 {
		return nil, ErrDamaged
	}
	es := make([]Epoch, 0, len(p)/EpochBytes)
	for ; len(p) > 0; p = p[EpochBytes:] {
		es = append(es, Epoch{storage.PGID(binary.LittleEndian.Uint32(p)), storage.Epoch(binary.LittleEndian.Uint64(p[4:]))})
	}
	return es, nil
}

// AppendRelease appends an entry to the payload of a release frame.
func AppendRelease(dst []byte, c storage.ChunkRemoval) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, uint32(c.PG)), c.Chunk[:]...)
}

// ParseReleases parses the payload of a release frame.
func ParseReleases(p []byte) ([]storage.ChunkRemoval, error) {
	if len(p)%ReleaseBytes != 0 {
		return nil, ErrDamaged
	}
	cs := make([]storage.ChunkRemoval, 0, len(p)/ReleaseBytes)
	for ; len(p) > 0; p = p[ReleaseBytes:] {
		cs = append(cs, storage.ChunkRemoval{PG: storage.PGID(binary.LittleEndian.Uint32(p)), Chunk: storage.ChunkID(p[4:20])})
	}
	return cs, nil
}

// ShardOf returns the shard header from a header that AppendShard created.
func ShardOf(header []byte) (h storage.ShardHeader) {
	_, _ = parseShard(header, &h) // the header is always valid
	return h
}

// ShardSums returns the checksums of the payload's blocks from a header that AppendShard created.
func ShardSums(header []byte) []byte {
	at := (shardBytes + int(binary.LittleEndian.Uint16(header[34:])) + 3) &^ 3
	n := 4 * Blocks(int(binary.LittleEndian.Uint32(header[12:])))
	return header[at : at+n : at+n]
}
