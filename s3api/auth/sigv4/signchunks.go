package sigv4

import (
	"encoding/hex"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/minio/sha256-simd"
)

// signedChunkBytes is the size of the chunks that a ChunkWriter signs, except the last one.
const signedChunkBytes = 64 << 10

const chunkSignature = ";chunk-signature="

// ChunkWriter writes an aws-chunked body in which every chunk is signed.
type ChunkWriter struct {
	dst  io.Writer
	seed Seed
	data []byte // of the next chunk
	text []byte
}

// SignChunks signs a request whose body of size bytes is not known yet. It returns the length of the encoded body, and
// a function that returns the writer which encodes it. The caller must Close that writer after exactly size bytes.
func (v *Verifier) SignChunks(r *Request, k Keys, region string, at time.Time, size int64) (length int64, encoder func(dst io.Writer) *ChunkWriter) {
	r.BodySHA256 = StreamingSignedPayload
	r.Header.Set("X-Amz-Decoded-Content-Length", strconv.FormatInt(size, 10))
	v.Sign(r, k, region, "s3", at)
	a := authAt(k, region, "s3", at)
	seed := Seed{key: v.signingKey(k.SecretKey, &a), timestamp: a.Timestamp, scope: a.Scope}
	auth := r.Header.Get("Authorization")
	copy(seed.signature[:], auth[strings.LastIndexByte(auth, '=')+1:])
	framed := func(n int64) int64 {
		return int64(len(strconv.FormatInt(n, 16))+len(chunkSignature)+len(seed.signature)+4) + n
	}
	length = size/signedChunkBytes*framed(signedChunkBytes) + framed(0)
	if rest := size % signedChunkBytes; rest > 0 {
		length += framed(rest)
	}
	return length, func(dst io.Writer) *ChunkWriter { return &ChunkWriter{dst: dst, seed: seed} }
}

// Write encodes p. Bytes that do not fill a chunk are kept for the next call.
func (c *ChunkWriter) Write(p []byte) (n int, err error) {
	for err == nil && n < len(p) {
		if len(c.data) == 0 && len(p)-n >= signedChunkBytes {
			err = c.chunk(p[n : n+signedChunkBytes])
			n += signedChunkBytes
			continue
		}
		m := min(len(p)-n, signedChunkBytes-len(c.data))
		c.data, n = append(c.data, p[n:n+m]...), n+m
		if len(c.data) == signedChunkBytes {
			err, c.data = c.chunk(c.data), c.data[:0]
		}
	}
	return n, err
}

// Close writes the last chunks. It does not close the destination.
func (c *ChunkWriter) Close() error {
	if len(c.data) > 0 {
		if err := c.chunk(c.data); err != nil {
			return err
		}
	}
	return c.chunk(nil)
}

func (c *ChunkWriter) chunk(data []byte) error {
	sum := sha256.Sum256(data)
	b := append(c.seed.appendChained(c.text[:0], chunkAlgorithm), emptySHA256+"\n"...)
	b = hex.AppendEncode(b, sum[:])
	c.seed.key.appendSignature(c.seed.signature[:0], b)
	b = append(strconv.AppendInt(b[:0], int64(len(data)), 16), chunkSignature...)
	b = append(append(b, c.seed.signature[:]...), "\r\n"...)
	c.text = append(append(b, data...), "\r\n"...)
	_, err := c.dst.Write(c.text)
	return err
}
