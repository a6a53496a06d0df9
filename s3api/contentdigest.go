package s3api

import (
	"bytes"
	"encoding/base64"
	"hash"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/wire/s3err"
	"cairn/storage/codec/checksum"
)

// digestHeaders lists HTTP's own headers for checksums (RFC 9530 and 3230). They mean the same here, because a request
// that stores data has no range.
func digestHeaders() [3]string { return [...]string{"Content-Digest", "Repr-Digest", "Digest"} }

// digest is one checksum from a digest header.
type digest struct {
	hash.Hash
	header string
	want   []byte
}

// digestAlgorithm returns the algorithm with a name from HTTP's registry, or NONE.
func digestAlgorithm(name string) metapb.ChecksumAlgorithm {
	switch strings.ToLower(strings.TrimSpace(name)) {
	case "sha-256":
		return metapb.ChecksumAlgorithm_SHA256
	case "sha-512":
		return metapb.ChecksumAlgorithm_SHA512
	case "sha":
		return metapb.ChecksumAlgorithm_SHA1
	case "md5":
		return metapb.ChecksumAlgorithm_CHECKSUM_MD5
	}
	return metapb.ChecksumAlgorithm_CHECKSUM_NONE
}

// digests returns the first checksum of each digest header that cairn can compute. HTTP leaves that choice to the
// receiver, and more would let a client multiply the work.
func (q *request) digests() (all []digest, err error) {
	for _, header := range digestHeaders() {
		if value := q.hdr(header); value != "" {
			if q.payload.Chunked() || q.op.name == opPostObject { // it would cover the framing, and not only the data
				return nil, notImplementedHeader(header)
			}
			d, err := parseDigest(header, value)
			if err != nil {
				return nil, err
			}
			all = append(all, d)
		}
	}
	return all, nil
}

func parseDigest(header, value string) (digest, error) {
	for member := range strings.SplitSeq(value, ",") {
		name, text, _ := strings.Cut(member, "=")
		algorithm := digestAlgorithm(name)
		if algorithm == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
			continue
		}
		text, _, _ = strings.Cut(text, ";") // parameters have no meaning
		want, err := base64.StdEncoding.DecodeString(strings.Trim(text, ": \t"))
		if err != nil || len(want) != algorithmOf(algorithm).size {
			break
		}
		return digest{checksum.New(algorithm), header, want}, nil
	}
	return digest{}, s3err.New(s3err.InvalidDigest, "The "+header+" you specified is not valid, or has no supported algorithm.").
		WithAdvice("Send sha-256=:BASE64: or sha-512=:BASE64:.")
}

// verify is called at the end of the body.
func (d digest) verify() *s3err.Error {
	if bytes.Equal(d.Sum(nil), d.want) {
		return nil
	}
	return s3err.New(s3err.BadDigest, "The "+d.header+" you specified did not match what we received.")
}
