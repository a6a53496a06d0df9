//go:build linux

package main

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"hash/crc32"
	"hash/crc64"
	"iter"
	"math/rand/v2"
	"sync"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30

	// period is the number of bytes after which the content repeats. It is small enough for the processor's cache, which makes
	// comparing cheap, and large enough that objects of 1 MiB do not compress. It is a prime, so that no two stripes are equal.
	period = mib + 7

	chunkBytes = 64 * kib // of aws-chunked bodies
)

// span is a part of the endless content.
type span struct{ offset, size int }

// objectSpan returns the content of the i-th object of a size. Neighbors differ, so a mix-up is noticed.
func objectSpan(i, size int) span { return span{i % variants * 4099, size} }

// variants is the number of different objects of one size.
const variants = 4

// content is the source of all objects' bytes.
type content struct {
	pattern []byte // two periods

	mu       sync.Mutex
	payloads map[span]*payload
}

func newContent() *content {
	random := rand.New(rand.NewPCG(1, 2))
	pattern := make([]byte, period)
	for i := range pattern {
		pattern[i] = byte(random.Uint32())
	}
	return &content{pattern: append(pattern, pattern...), payloads: map[span]*payload{}}
}

// pieces yields the bytes of s in pieces of the given size, which is at most a period.
func (c *content) pieces(s span, size int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for done := 0; done < s.size; done += size {
			if !yield(c.pattern[(s.offset+done)%period:][:min(size, s.size-done)]) {
				return
			}
		}
	}
}

// payload is a body with its digests. They are computed once, so that the client hashes no object during a run.
type payload struct {
	span
	sha256, md5 string // in hexadecimal
	chunked     func() chunkedDigests
}

// chunkedDigests are those that only aws-chunked bodies need.
type chunkedDigests struct {
	chunks   []string          // the SHA-256 of each
	trailers map[string]string // by algorithm
}

func (c *content) payload(s span) *payload {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.payloads[s]; p != nil {
		return p
	}
	signed, etag := sha256.New(), md5.New()
	for piece := range c.pieces(s, chunkBytes) {
		signed.Write(piece)
		etag.Write(piece)
	}
	c.payloads[s] = &payload{
		span:    s,
		sha256:  hex.EncodeToString(signed.Sum(nil)),
		md5:     hex.EncodeToString(etag.Sum(nil)),
		chunked: sync.OnceValue(func() chunkedDigests { return c.chunkedDigests(s) }),
	}
	return c.payloads[s]
}

func (c *content) chunkedDigests(s span) chunkedDigests {
	const nvmePolynomial = 0x9a6c9329ac4bc9b5
	var chunks []string
	ieee, nvme := crc32.NewIEEE(), crc64.New(crc64.MakeTable(nvmePolynomial))
	for piece := range c.pieces(s, chunkBytes) {
		chunks = append(chunks, hexSHA256(piece))
		ieee.Write(piece)
		nvme.Write(piece)
	}
	return chunkedDigests{chunks, map[string]string{"crc32": toBase64(ieee.Sum(nil)), "crc64nvme": toBase64(nvme.Sum(nil))}}
}

// objects are the payloads of one size.
type objects [variants]*payload

func (c *content) objects(size int) (o objects) {
	for i := range o {
		o[i] = c.payload(objectSpan(i, size))
	}
	return o
}

func (o objects) at(i int) *payload { return o[i%variants] }

func hexSHA256(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func base64MD5(b []byte) string {
	sum := md5.Sum(b)
	return toBase64(sum[:])
}

func toBase64(b []byte) string { return base64.StdEncoding.EncodeToString(b) }
