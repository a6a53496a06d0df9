package objects

import (
	"crypto/md5"
	"encoding/hex"
	"io"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// knownDigests are hashes of exactly the bytes that a copy reads. The copy takes them over, because each byte that it
// reads is verified: by the tag of its segment, or by the checksums of its drive. They come from the same version as the
// chunks, which a pin keeps, so an overwrite cannot separate the two.
type knownDigests struct {
	md5  []byte             // nil: unknown
	sums []*metapb.Checksum // read-only
}

// digestsOfSource returns what the rows know about the bytes that o selects of a version. segs are their first segments.
func digestsOfSource(v rangestate.Reader, b Bucket, row *metapb.ObjectRow, o *Object, segs []rangestate.Segment) (knownDigests, error) {
	var known knownDigests
	if !hasOwnDigests(&b, row) {
		return known, nil
	}
	var etag string
	if o.Length == o.Size {
		etag, known.sums = row.Etag, row.Checksums
	}
	isOnePart := o.Parts > 0 && len(segs) > 0 && segs[0].Size == o.Length && segs[0].Offset == 0
	if isOnePart {
		parts, _, err := v.ObjectParts(b.ID, o.Key, row, int(segs[0].Part)-1, 1)
		if err != nil && !errs.Is(err, errs.NotFound) { // if the version was removed just now, its bytes are still readable
			return known, err
		}
		if len(parts) == 1 && parts[0].Number == segs[0].Part {
			etag, known.sums = parts[0].Etag, parts[0].Checksums
		}
	}
	mode := row.GetAttributes().GetEncryption().GetMode()
	showsMD5 := mode == metapb.Encryption_NONE || mode == metapb.Encryption_SSE_S3 // see sealer.opaque
	if sum, err := hex.DecodeString(etag); err == nil && len(sum) == md5.Size && showsMD5 {
		known.md5 = sum
	}
	return known, nil
}

// hasOwnDigests reports whether this store has computed or verified the ETags and checksums of a version.
func hasOwnDigests(b *Bucket, row *metapb.ObjectRow) bool {
	switch {
	case row.GetSync().GetStatus() == metapb.ReplicationStatus_REPLICA: // its sender has chosen them
		return false
	case row.Origin != nil: // an import does not verify the checksum of a multipart object
		return row.Origin.Proof == metapb.Origin_MD5 && row.GetData().GetParts() == 0
	}
	return !b.ForeignIDs // a restore keeps the ETag of an imported version or a replica, but not where it came from
}

// checksum returns the known checksum with an algorithm, or nil.
func (k knownDigests) checksum(alg metapb.ChecksumAlgorithm) *metapb.Checksum {
	for _, sum := range k.sums {
		if sum.Algorithm == alg && !sum.Composite {
			return sum
		}
	}
	return nil
}

// hashedBody is a body whose MD5 writeBody does not compute, unless it is nil.
type hashedBody struct {
	io.Reader
	md5 []byte
}

func (b hashedBody) ContentMD5() []byte { return b.md5 }

// BytesHashed returns how many bytes were hashed for ETags and for the checksums of copies, counted once for each hash.
func (s *Store) BytesHashed() int64 { return s.hashed.Load() }
