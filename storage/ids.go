// Package storage defines the basic types of cairn's data: IDs, storage classes, shards, and the small interfaces
// between its layers. It imports only the standard library and storage/base/errs, so that every other package can use its
// types.
package storage

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"cairn/storage/base/errs"
)

// Limits of S3 and of cairn's data layout.
const (
	KeyBytesMax        = 1024             // S3: length of a key in UTF-8 bytes
	ChunkBytesMax      = 64 << 20         // data bytes of one chunk
	StripeBytes        = 1 << 20          // data bytes of a full stripe: its shards stay in cache while they are coded
	ReplicateBelow     = 128 << 10        // a chunk shorter than this is copied (k=1), not coded
	CopyArchivesBelow  = 8 << 10          // the same for classes that are read after a restore only
	InlineBytesMax     = 1 << 10          // an object up to this size is stored in its metadata row
	BlockBytes         = 64 << 10         // unit of checksums inside a shard
	ObjectChunksMax    = 128              // chunks named by one row (an S3 PUT or part is at most 5 GiB = 80 chunks)
	PartNumberMax      = 10000            // S3
	PartBytesMin       = 5 << 20          // S3: every part but the last
	PutBytesMax        = 5 << 30          // S3: one PUT or one part
	ObjectBytesMax     = 48828125 << 20   // S3 since December 2025: 50 TB as 10,000 parts of 5 GiB at most (46.6 TiB)
	ChunkCommitMax     = 12 * time.Hour   // a command that names an older chunk is rejected (design rule 15)
	OrphanAge          = 24 * time.Hour   // only older chunks may be treated as orphans
	OutcomeRetention   = 10 * time.Minute // how long a repeated command gets the stored outcome
	CompletedUploadTTL = 24 * time.Hour   // how long a repeated CompleteMultipartUpload gets the first response
)

// BucketID identifies a bucket for its entire life. A bucket that is recreated under the same name gets a new ID. IDs
// start at 1 and are assigned by the system group.
type BucketID uint64

// Key is an object key: opaque bytes, 1 to KeyBytesMax of them.
type Key string

// Seq is a sequence number of a range. It orders versions, events and garbage, and only increases.
type Seq uint64

// CommandID identifies one command, so that a repeated command is recognized. The gateway generates it at random.
type CommandID [16]byte

// ChunkID identifies a chunk. It consists of the creation time in range time (Unix milliseconds, 8 bytes, big endian)
// and 8 random bytes.
type ChunkID [16]byte

// NewChunkID returns the ID of a chunk created at birthMS (range time, Unix ms), with 8 random bytes.
func NewChunkID(birthMS int64, random uint64) (id ChunkID) {
	binary.BigEndian.PutUint64(id[:8], uint64(birthMS))
	binary.BigEndian.PutUint64(id[8:], random)
	return id
}

// The ID of a chunk that is not the first one of its object or part contains the chunk's offset instead of the last
// random bits. With this hint, a tool that has only drives and no metadata rows does not have to try different orders
// of the chunks. Previous versions generated all bits at random, so the offset is only a hint and never proof. From
// 0.7.0 on, the hint of a first chunk lies beyond the end of any write, so that it cannot pass for a later one.
const (
	chunkAtBits = 20       // more than ObjectChunksMax chunks have units
	ChunkAtUnit = 64 << 10 // chunks are cut at stripes, which are no shorter
)

func chunkAt(at int64) uint64 { return uint64(at/ChunkAtUnit) & (1<<chunkAtBits - 1) }

// At returns the ID with the hint that the chunk begins at offset at of its object or part.
func (c ChunkID) At(at int64) ChunkID {
	random := binary.BigEndian.Uint64(c[8:])
	if at > 0 {
		random = random&^(1<<chunkAtBits-1) | chunkAt(at)
	} else {
		random |= 1 << (chunkAtBits - 1)
	}
	binary.BigEndian.PutUint64(c[8:], random)
	return c
}

// Hint returns the offset in the ID, rounded down to a multiple of ChunkAtUnit. It is arbitrary for a first chunk.
func (c ChunkID) Hint() int64 {
	return int64(binary.BigEndian.Uint64(c[8:])&(1<<chunkAtBits-1)) * ChunkAtUnit
}

// MayBeAt reports whether the ID has the hint that the chunk begins at offset at.
func (c ChunkID) MayBeAt(at int64) bool {
	return at > 0 && binary.BigEndian.Uint64(c[8:])&(1<<chunkAtBits-1) == chunkAt(at)
}

// MayBeWithin reports whether the ID has the hint that the chunk begins after the start of an object or part, but
// within its first size bytes.
func (c ChunkID) MayBeWithin(size int64) bool {
	at := binary.BigEndian.Uint64(c[8:]) & (1<<chunkAtBits - 1)
	return at > 0 && int64(at)*ChunkAtUnit < size
}

// BirthMS returns the creation time of the chunk in range time, in Unix milliseconds.
func (c ChunkID) BirthMS() int64 { return int64(binary.BigEndian.Uint64(c[:8])) }
func (c ChunkID) String() string { return hex.EncodeToString(c[:]) }

// Owner identifies the one write to which a chunk belongs for its entire life (design rule 14).
type Owner struct {
	Bucket BucketID
	Key    Key
	Write  WriteID
}

// DriveID identifies one incarnation of a drive. It is generated when the drive is formatted, and is never reused for
// another drive or for the same drive after it was emptied.
type DriveID [16]byte

func (d DriveID) String() string { return hex.EncodeToString(d[:]) }
func (d DriveID) IsZero() bool   { return d == DriveID{} }

// Short returns the first 8 hex digits, for display.
func (d DriveID) Short() string { return hex.EncodeToString(d[:4]) }

// ParseDriveID parses the 32 hex digits that String returns.
func ParseDriveID(s string) (d DriveID, err error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(d) {
		return d, errs.Newf(errs.InvalidArgument, "parse", s, "not a drive id: want 32 hex digits")
	}
	copy(d[:], b)
	return d, nil
}

// PGID identifies a placement group. 0 means none.
type PGID uint32

// Epoch counts the changes to the drives of one placement group, starting at 1.
type Epoch uint64

// Scheme defines how a stripe is encoded: as K data shards and M parity shards. K=1 means M+1 copies.
type Scheme struct{ K, M uint8 }

// Shards returns K+M.
func (s Scheme) Shards() int { return int(s.K) + int(s.M) }

// ShardAlign is the alignment of the length of a coded shard. The vector units encode aligned shards twice as fast.
const ShardAlign = 64

// ShardLen returns the length of every shard of a stripe with n data bytes: n/K rounded up and, if there is anything to
// encode (K > 1), rounded up to a multiple of ShardAlign. Zeros after the data fill the data shards to this length.
func (s Scheme) ShardLen(n int) int {
	if s.K == 1 {
		return n
	}
	k := int(s.K)
	return ((n+k-1)/k + ShardAlign - 1) / ShardAlign * ShardAlign
}

func (s Scheme) String() string { return strconv.Itoa(int(s.K)) + "+" + strconv.Itoa(int(s.M)) }

// ShardID identifies one shard: the piece with the given index of one stripe of one chunk in one placement group.
type ShardID struct {
	PG     PGID
	Chunk  ChunkID
	Stripe uint16
	Index  uint8
}

func (s ShardID) String() string {
	return fmt.Sprintf("pg %d chunk %s stripe %d shard %d", s.PG, s.Chunk, s.Stripe, s.Index)
}

// Layout defines how a chunk of Length data bytes is divided with Scheme: into full stripes of StripeBytes data bytes
// and a shorter last one. All sizes follow from these fields, so a row does not have to list them.
type Layout struct {
	Scheme      Scheme
	StripeBytes int   // data bytes of a full stripe, > 0
	Length      int64 // data bytes of the chunk, > 0
}

// Stripes returns the number of stripes.
func (l Layout) Stripes() int {
	return int((l.Length + int64(l.StripeBytes) - 1) / int64(l.StripeBytes))
}

// StripeLen returns the number of data bytes of stripe i.
func (l Layout) StripeLen(i int) int {
	if rest := l.Length - int64(i)*int64(l.StripeBytes); rest < int64(l.StripeBytes) {
		return int(rest)
	}
	return l.StripeBytes
}

// ShardLen returns the length of every shard of stripe i; see Scheme.ShardLen.
func (l Layout) ShardLen(i int) int { return l.Scheme.ShardLen(l.StripeLen(i)) }

// StorageClass is the S3 name of a fault tolerance target.
type StorageClass string

// The storage classes of S3.
const (
	Standard           StorageClass = "STANDARD"
	StandardIA         StorageClass = "STANDARD_IA"
	OnezoneIA          StorageClass = "ONEZONE_IA"
	IntelligentTiering StorageClass = "INTELLIGENT_TIERING"
	GlacierIR          StorageClass = "GLACIER_IR"
	Glacier            StorageClass = "GLACIER"
	DeepArchive        StorageClass = "DEEP_ARCHIVE"
	ReducedRedundancy  StorageClass = "REDUCED_REDUNDANCY"
)

// Supported reports whether objects can be stored in this class.
func (c StorageClass) Supported() bool {
	switch c {
	case Standard, StandardIA, OnezoneIA, IntelligentTiering, GlacierIR, Glacier, DeepArchive:
		return true
	}
	return false
}

// MinimumDays returns the minimum storage duration of the class in days. S3 charges for the remaining days if a version
// is deleted earlier.
func (c StorageClass) MinimumDays() int {
	switch c {
	case StandardIA, OnezoneIA:
		return 30
	case GlacierIR, Glacier:
		return 90
	case DeepArchive:
		return 180
	}
	return 0
}

// MinimumClasses returns the classes that have a minimum storage duration.
func MinimumClasses() []StorageClass {
	return []StorageClass{StandardIA, OnezoneIA, GlacierIR, Glacier, DeepArchive}
}

// VersionID identifies a version as clients see it. The zero value is the null version. Seq orders the versions of a
// key. Nonce makes IDs hard to guess.
type VersionID struct {
	Seq   Seq
	Nonce uint64
	// Foreign is the ID that another store gave to an imported version. Clients keep using it. Seq and Nonce are 0 if only
	// this ID is known.
	Foreign string
}

// ForeignIDBytesMax is the maximum length of a version ID of another store.
const ForeignIDBytesMax = 256

// ValidForeignID reports whether an imported version can keep an ID. Such IDs need no escaping in XML or headers.
func ValidForeignID(s string) bool {
	return s != "" && s != "null" && len(s) <= ForeignIDBytesMax && !strings.ContainsFunc(s, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-._+/=~:", r))
	})
}

// ParseAnyVersionID is like ParseVersionID, but also accepts IDs of other stores.
func ParseAnyVersionID(s string) (VersionID, error) {
	id, err := ParseVersionID(s)
	if (err != nil || id.String() != s) && ValidForeignID(s) {
		return VersionID{Foreign: s}, nil
	}
	return id, err
}

// IsNull reports whether v is the null version.
func (v VersionID) IsNull() bool { return v == VersionID{} }

// String returns "null", the foreign ID, or 32 lowercase hex digits.
func (v VersionID) String() string {
	if v.IsNull() {
		return "null"
	}
	if v.Foreign != "" {
		return v.Foreign
	}
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], uint64(v.Seq))
	binary.BigEndian.PutUint64(b[8:], v.Nonce)
	return hex.EncodeToString(b[:])
}

// ParseVersionID parses an ID that cairn has assigned.
func ParseVersionID(s string) (VersionID, error) {
	if s == "null" {
		return VersionID{}, nil
	}
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != 16 {
		return VersionID{}, errs.Newf(errs.InvalidArgument, "parse", s, "not a version id")
	}
	v := VersionID{Seq: Seq(binary.BigEndian.Uint64(b[:8])), Nonce: binary.BigEndian.Uint64(b[8:])}
	if v.IsNull() {
		return v, errs.Newf(errs.InvalidArgument, "parse", s, "not a version id")
	}
	return v, nil
}

// UploadID identifies a multipart upload. Seq orders the uploads of a key. Nonce makes IDs hard to guess.
type UploadID struct {
	Seq   Seq
	Nonce uint64
}

// String returns 32 lowercase hex digits.
func (u UploadID) String() string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], uint64(u.Seq))
	binary.BigEndian.PutUint64(b[8:], u.Nonce)
	return hex.EncodeToString(b[:])
}

// ParseUploadID parses the output of String.
func ParseUploadID(s string) (UploadID, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != 16 {
		return UploadID{}, errs.Newf(errs.NoSuchUpload, "parse", s, "not an upload id")
	}
	return UploadID{Seq(binary.BigEndian.Uint64(b[:8])), binary.BigEndian.Uint64(b[8:])}, nil
}

// ValidForeignETag reports whether an imported version can keep the ETag that it has in another store, which may be
// empty. Headers and listings contain it without escaping.
func ValidForeignETag(etag string) bool {
	return len(etag) <= 128 && !strings.ContainsFunc(etag, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`"&<>`, r) })
}
