package metapb

// Shapes of encrypted bytes, see package crypt. A chunk ends between two segments unless its stream ends there: chunks
// are cut at stripes, which have a multiple of 64 KiB.
const (
	SegmentBytes = 16 << 10 // stored bytes of each segment, its tag included; the last one of a stream may have less
	TagBytes     = 16
	segmentOpen  = SegmentBytes - TagBytes
	// SpareBytes is what a spare of the data key takes, in the clear, of the first segment of a stream that has one. It is
	// a multiple of MD5's blocks, so that the pieces in which a body is encrypted are, too: else the hashes of several
	// bodies can't be computed side by side.
	SpareBytes = 128
)

// SealedBytes is how many bytes are stored for n that are encrypted as one stream.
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

// SpareHere is how many bytes of the chunk's first segment are a spare key.
func (x *ChunkRef) SpareHere() int {
	if x.GetSpare() && x.Segment == 0 {
		return SpareBytes
	}
	return 0
}

// CodedBytes is how many bytes are stored but for what encryption adds: of the object, or of what it was compressed to.
func (x *ChunkRef) CodedBytes() uint64 {
	if x.Encrypted() {
		n := openedBytes(x.GetLength())
		return n - min(n, uint64(x.SpareHere()))
	}
	return x.GetLength()
}

// ObjectBytes is how many bytes of the object or part the chunk holds. Length is how many bytes are stored for
// them: the layout of the shards follows from that.
func (x *ChunkRef) ObjectBytes() uint64 {
	if x.GetCompression() != Compression_COMPRESSION_NONE {
		return x.GetRawLength()
	}
	return x.CodedBytes()
}

// AsStored refers to the bytes as they are stored, whatever they mean: whoever reads or copies them so needs neither
// key nor decoder.
func (x *ChunkRef) AsStored() *ChunkRef {
	return &ChunkRef{Id: x.Id, Pg: x.Pg, Epoch: x.Epoch, K: x.K, M: x.M, StripeBytes: x.StripeBytes, Length: x.Length, Missing: x.Missing}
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

// Bounds of a Seal: what a release may need for it, and no more.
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
	for _, c := range x.GetChunks() {
		if !c.WellSealed() || c.Encrypted() != (s != nil) {
			return false
		}
	}
	return true
}

// InlineBytes is how many bytes of the object lie in the row itself.
func (x *Data) InlineBytes() uint64 {
	n := uint64(len(x.GetInline()))
	if x.GetSeal() != nil && n >= TagBytes {
		n -= TagBytes
	}
	return n
}
