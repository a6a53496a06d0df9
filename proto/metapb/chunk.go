package metapb

// The layout of encrypted bytes: see package crypt. A chunk ends between two segments unless its stream ends there:
// chunks are cut at stripes, which have a multiple of 64 KiB.
const (
	SegmentBytes = 16 << 10 // stored bytes of each segment, its tag included; the last one of a stream may be shorter
	TagBytes     = 16
	segmentOpen  = SegmentBytes - TagBytes
	// SpareBytes is the size of the data key's recovery copy, which is in the first segment of a stream but outside its
	// encryption. It is a multiple of MD5's block size, so that the encrypted pieces of a body are as well. Otherwise,
	// the hashes of several bodies could not be computed in parallel.
	SpareBytes = 128
)

// SealedBytes returns the stored size of n bytes that are encrypted as one stream.
func SealedBytes(n int64, spare bool) int64 {
	if spare {
		n += SpareBytes
	}
	return n + (n+segmentOpen-1)/segmentOpen*TagBytes
}

// openedBytes is the reverse of SealedBytes.
func openedBytes(n uint64) uint64 { return n - (n+SegmentBytes-1)/SegmentBytes*TagBytes }

// Encrypted reports whether the bytes stored are encrypted.
func (x *ChunkRef) Encrypted() bool { return x.GetStream() != 0 }

// SpareHere returns the size of the key's recovery copy in the chunk's first segment.
func (x *ChunkRef) SpareHere() int {
	if x.GetSpare() && x.Segment == 0 {
		return SpareBytes
	}
	return 0
}

// CodedBytes returns the stored size without the overhead of encryption: the size of the data, after any compression.
func (x *ChunkRef) CodedBytes() uint64 {
	if x.Encrypted() {
		n := openedBytes(x.GetLength())
		return n - min(n, uint64(x.SpareHere()))
	}
	return x.GetLength()
}

// ObjectBytes returns how many bytes of the object or part the chunk holds. Length is their stored size, which
// determines the layout of the shards.
func (x *ChunkRef) ObjectBytes() uint64 {
	if x.GetCompression() != Compression_COMPRESSION_NONE {
		return x.GetRawLength()
	}
	return x.CodedBytes()
}

// AsStored returns a reference to the raw stored bytes. A caller that reads or copies them this way needs neither a
// key nor a decoder.
func (x *ChunkRef) AsStored() *ChunkRef {
	return &ChunkRef{
		Id: x.Id, Pg: x.Pg, Epoch: x.Epoch, K: x.K, M: x.M, StripeBytes: x.StripeBytes, Length: x.Length, Missing: x.Missing,
		Repository: x.Repository, Extents: x.Extents,
	}
}

// IsOffsite reports whether the chunk is in a repository instead of on drives.
func (x *ChunkRef) IsOffsite() bool { return x.GetRepository() != 0 }

// UncompressedBytes returns the length that footprints count. It must never change.
func (x *ChunkRef) UncompressedBytes() uint64 { return max(x.GetLength(), x.GetRawLength()) }

// Refs returns the chunks of the data, wherever they are. Work on drives uses Chunks instead.
func (x *Data) Refs() []*ChunkRef {
	if offsite := x.GetOffsite(); len(offsite) > 0 {
		return offsite
	}
	return x.GetChunks()
}

// Repository returns the repository that has the data, or 0.
func (x *Data) Repository() uint64 {
	if offsite := x.GetOffsite(); len(offsite) > 0 {
		return offsite[0].GetRepository()
	}
	return 0
}

// Means gives a reference to stored bytes the meaning that they have in another one.
func (x *ChunkRef) Means(as *ChunkRef) {
	x.Compression, x.RawLength, x.FrameBytes = as.Compression, as.RawLength, as.FrameBytes
	x.Stream, x.StreamAt, x.Segment, x.Spare = as.Stream, as.StreamAt, as.Segment, as.Spare
}

// SameMeaning reports whether the stored bytes of both mean the same.
func (x *ChunkRef) SameMeaning(o *ChunkRef) bool {
	return x.Compression == o.Compression && x.RawLength == o.RawLength && x.FrameBytes == o.FrameBytes &&
		x.Stream == o.Stream && x.StreamAt == o.StreamAt && x.Segment == o.Segment && x.Spare == o.Spare
}

// Bounds of a compressed chunk's frames.
const (
	FrameBytesMin = 4 << 10
	FrameBytesMax = 4 << 20
)

// rawBytesMax is storage.ChunkBytesMax: no chunk holds more of an object.
const rawBytesMax = 64 << 20

// WellCompressed reports whether a chunk is stored as it is, or in a known way that makes it shorter.
func (x *ChunkRef) WellCompressed() bool {
	switch x.GetCompression() {
	case Compression_COMPRESSION_NONE:
		return x.GetRawLength() == 0 && x.GetFrameBytes() == 0
	case Compression_ZSTD_SEEKABLE:
		return x.GetRawLength() > x.CodedBytes() && x.RawLength <= rawBytesMax && x.FrameBytes >= FrameBytesMin && x.FrameBytes <= FrameBytesMax
	}
	return false
}

// WellSealed reports whether a chunk is not encrypted, or holds whole segments.
func (x *ChunkRef) WellSealed() bool {
	if !x.Encrypted() {
		return x.GetStreamAt() == 0 && x.GetSegment() == 0 && !x.GetSpare()
	}
	last := x.GetLength() % SegmentBytes
	return x.GetLength() > uint64(x.SpareHere()+TagBytes) && (last == 0 || last > TagBytes)
}

// Bounds of a Seal: the maximum sizes that any release may need.
const (
	sealBytesMax = 256
	sealerIDMax  = 64
)

// WellSealed reports whether all of the data is encrypted under a key that it names, or nothing of it.
func (x *Data) WellSealed() bool {
	s := x.GetSeal()
	if s != nil && (len(s.Key) == 0 || len(s.Key) > sealBytesMax || len(s.By) > sealerIDMax || len(x.Inline) > 0 && len(x.Inline) <= TagBytes) {
		return false
	}
	for _, c := range x.Refs() {
		if !c.WellSealed() || c.Encrypted() != (s != nil) {
			return false
		}
	}
	return true
}

// InlineBytes returns how many bytes of the object are in the row itself.
func (x *Data) InlineBytes() uint64 {
	n := uint64(len(x.GetInline()))
	if x.GetSeal() != nil && n >= TagBytes {
		n -= TagBytes
	}
	return n
}
