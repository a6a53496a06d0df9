package sigv4

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"hash"
	"io"
	"strconv"
	"strings"
)

// Limits for the framing of aws-chunked bodies.
const (
	chunkLineMax  = 512  // bytes of a chunk header
	trailerMax    = 4096 // bytes of everything after the last chunk
	chunkSizeMax  = 5 << 30
	readAheadMax  = 512 << 10 // bytes read at once across chunks; they stay in the processor's cache for unframe
	signatureName = "x-amz-trailer-signature"
)

// emptySHA256 is the SHA-256 of an empty text, in hex.
const emptySHA256 = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

// ChunkReader decodes an aws-chunked body and verifies the signatures of its chunks and of its trailer. It reads chunk
// data directly into the caller's buffer, before it verifies the signature, so the caller must not use any data until
// Read has returned io.EOF. Read may use all of that buffer as scratch space.
//
// Read returns io.EOF only after it has read and verified the entire body, including the trailer, and the source has
// ended. All other errors come from the source or are of type *Error (IncompleteBody, SignatureDoesNotMatch,
// MalformedTrailerError). A ChunkReader is not safe for concurrent use.
type ChunkReader struct {
	Standard bool // every chunk is hashed individually, by the standard library

	src      io.Reader
	err      error // sticky
	left     int64 // data bytes of the current chunk not yet read
	inChunk  bool
	signed   bool
	trailer  bool
	seed     Seed     // contains the signature of the previous chunk
	given    [64]byte // the signature that was sent with the current chunk
	sha      hash.Hash
	trailers []Field
	r, w     int
	buf      [chunkLineMax]byte // buf[r:w] has been read but not used yet
	toSign   []byte
	later    later
	lazy     bool // Saw verifies the data of the current chunk
}

// NewChunkReader returns a ChunkReader for src. p is the payload type, and seed is the result of checking the request.
func NewChunkReader(src io.Reader, p Payload, seed Seed) *ChunkReader {
	c := &ChunkReader{src: src, seed: seed, trailer: p.Trailer(), signed: p == PayloadSigned || p == PayloadSignedTrailer}
	if c.signed {
		c.sha = sha256.New()
		c.toSign = make([]byte, 0, 320)
	}
	return c
}

// Trailers returns the trailing headers in the order in which they were sent, without the signature. Their names are in
// lower case. Call it only after Read has returned io.EOF.
func (c *ChunkReader) Trailers() []Field { return c.trailers }

// incomplete returns the error for a body whose framing ends early or is invalid. Usually, a part of the body is
// missing.
func incomplete(detail string) *Error {
	return &Error{Code: "IncompleteBody", Message: "The request body terminated unexpectedly", Detail: detail}
}

// Read reads decoded bytes.
func (c *ChunkReader) Read(p []byte) (int, error) {
	for c.err == nil {
		if c.left > 0 {
			if len(p) == 0 {
				return 0, nil
			}
			n := c.data(p)
			if n > 0 {
				return n, nil // an error is returned by the next call
			}
			continue
		}
		c.err = c.next()
	}
	return 0, c.err
}

// data reads data of the current chunk, and of the following ones if p has room for them. Reading one chunk at a time
// would take two system calls for each.
func (c *ChunkReader) data(p []byte) int {
	if c.r < c.w {
		n := copy(p[:min(int64(len(p)), c.left)], c.buf[c.r:c.w])
		c.r += n
		return c.took(p[:n])
	}
	got, err := c.src.Read(p[:min(int64(len(p)), max(c.left, readAheadMax))])
	if err == io.EOF && int64(got) >= c.left {
		err = nil // the missing framing after the data causes an error later
	}
	n := c.took(p[:min(int64(got), c.left)])
	if err != nil {
		c.err = c.early(err)
	} else if n < got {
		n = c.unframe(p[:got], n)
	}
	return n
}

// took counts p as data of the current chunk, and returns its length.
func (c *ChunkReader) took(p []byte) int {
	c.left -= int64(len(p))
	if c.signed && !c.lazy {
		c.sha.Write(p)
	}
	return len(p)
}

// unframe removes the framing from p[n:], which begins at the end of the current chunk's data, and returns the length
// of all data in p. It leaves the last chunk, and framing that is incomplete or invalid, to next.
func (c *ChunkReader) unframe(p []byte, n int) int {
	rest := p[n:]
	for len(rest) > 0 {
		line, data, ok := cutHeader(rest)
		if !ok {
			break
		}
		if c.err = c.prove(); c.err == nil {
			c.err = c.later.wrong
		}
		if c.err == nil {
			c.left, c.err = c.header(line)
		}
		if c.err != nil {
			return n
		}
		m := copy(p[n:], data[:min(int64(len(data)), c.left)])
		n, rest = n+c.took(p[n:n+m]), data[m:]
	}
	if len(rest) <= len(c.buf) {
		c.r, c.w = 0, copy(c.buf[:], rest)
	} else {
		c.src = io.MultiReader(bytes.NewReader(bytes.Clone(rest)), c.src)
	}
	return n
}

// cutHeader splits the bytes after a chunk's data into the header of the next chunk and what follows it. It fails
// unless the header is complete and its size is not 0.
func cutHeader(b []byte) (line, rest []byte, ok bool) {
	if b, ok = bytes.CutPrefix(b, []byte("\r\n")); !ok {
		return nil, nil, false
	}
	end := bytes.IndexByte(b[:min(len(b), chunkLineMax)], '\n')
	if end < 1 || b[end-1] != '\r' {
		return nil, nil, false
	}
	line = b[:end-1]
	size := bytes.TrimLeft(line, "0")
	return line, b[end+1:], len(size) > 0 && size[0] != ';'
}

func (c *ChunkReader) early(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return incomplete("")
	}
	return err
}

// next moves to the data of the next chunk or, after the last one, to the end.
func (c *ChunkReader) next() error {
	if c.inChunk {
		line, err := c.line()
		if err != nil {
			return err
		}
		if len(line) != 0 {
			return incomplete("The chunk data is not followed by CRLF")
		}
		if err := c.prove(); err != nil {
			return err
		}
	}
	if c.later.wrong != nil {
		return c.later.wrong
	}
	line, err := c.line()
	if err != nil {
		return err
	}
	size, err := c.header(line)
	if err != nil {
		return err
	}
	c.inChunk, c.left = true, size
	if size > 0 {
		return nil
	}
	if err := c.prove(); err != nil {
		return err
	}
	if len(c.later.due) > 0 {
		return incomplete("The data of a chunk was not proven") // the caller of Later did not call Saw
	}
	if err := c.tail(); err != nil {
		return err
	}
	return io.EOF
}

// line reads a line, without its CRLF.
func (c *ChunkReader) line() ([]byte, error) {
	for from := c.r; ; {
		if i := bytes.IndexByte(c.buf[from:c.w], '\n'); i >= 0 {
			line := c.buf[c.r : from+i]
			c.r = from + i + 1
			if len(line) == 0 || line[len(line)-1] != '\r' {
				return nil, incomplete("A chunk header does not end with CRLF")
			}
			return line[:len(line)-1], nil
		}
		if c.r > 0 {
			c.w = copy(c.buf[:], c.buf[c.r:c.w])
			c.r = 0
		}
		if c.w == len(c.buf) {
			return nil, incomplete("A chunk header is too long: the limit is " + strconv.Itoa(len(c.buf)) + " bytes")
		}
		from = c.w
		n, err := c.src.Read(c.buf[c.w:])
		c.w += n
		if n == 0 && err != nil {
			return nil, c.early(err)
		}
	}
}

// header parses size[;chunk-signature=hex].
func (c *ChunkReader) header(line []byte) (size int64, err error) {
	digits, extension, has := bytes.Cut(line, []byte{';'})
	if len(digits) == 0 || len(digits) > 16 {
		return 0, incomplete("A chunk size is malformed")
	}
	for _, d := range digits {
		v := unhex(d)
		if v > 15 {
			return 0, incomplete("A chunk size is malformed")
		}
		if size = size<<4 | int64(v); size < 0 || size > chunkSizeMax {
			return 0, &Error{Code: "EntityTooLarge", Message: "A chunk can have up to 5 GiB."}
		}
	}
	if !c.signed {
		return size, nil // extensions have no meaning without signatures
	}
	name, sig, _ := bytes.Cut(extension, []byte{'='})
	if !has || string(name) != "chunk-signature" || len(sig) != len(c.given) {
		return 0, incomplete("A chunk signature is missing or malformed")
	}
	copy(c.given[:], sig)
	if c.lazy = c.owes(size); c.lazy {
		c.seed.signature = c.given // the next chunk depends on it; Saw verifies it
	} else {
		c.sha.Reset()
	}
	return size, nil
}

// prove verifies the signature of the current chunk, on which that of the next chunk depends.
func (c *ChunkReader) prove() error {
	if !c.signed || c.lazy {
		return nil
	}
	var sum [sha256.Size]byte
	c.sha.Sum(sum[:0])
	return c.proveSum(&sum, c.given[:])
}

// proveSum verifies the signature of a chunk by the hash of its data. The signature of the next chunk depends on it.
func (c *ChunkReader) proveSum(sum *[sha256.Size]byte, given []byte) error {
	b := c.chainedString(chunkAlgorithm)
	b = append(b, emptySHA256+"\n"...)
	b = hex.AppendEncode(b, sum[:])
	return c.compare(b, given)
}

// chainedString returns the beginning of a string to sign that contains the previous signature.
func (c *ChunkReader) chainedString(algorithm string) []byte {
	return c.seed.appendChained(c.toSign[:0], algorithm)
}

// chunkAlgorithm begins the string to sign of a chunk.
const chunkAlgorithm = "AWS4-HMAC-SHA256-PAYLOAD\n"

func (s *Seed) appendChained(b []byte, algorithm string) []byte {
	b = append(b, algorithm...)
	b = append(b, s.timestamp...)
	b = append(b, '\n')
	b = append(b, s.scope...)
	b = append(b, '\n')
	b = append(b, s.signature[:]...)
	return append(b, '\n')
}

func (c *ChunkReader) compare(toSign, given []byte) error {
	c.toSign = toSign
	c.seed.key.appendSignature(c.seed.signature[:0], toSign)
	if subtle.ConstantTimeCompare(c.seed.signature[:], given) != 1 {
		return &Error{Code: "SignatureDoesNotMatch", Message: "The signature of a chunk of the body does not match the signature we calculated."}
	}
	return nil
}

// tail reads everything after the last chunk: the trailer and blank lines. AWS's own examples and the SDKs differ in
// the position of the blank lines and in how trailer lines end (CRLF, LF, LF CRLF), so tail accepts all of these forms.
func (c *ChunkReader) tail() error {
	rest := append(make([]byte, 0, 2*chunkLineMax), c.buf[c.r:c.w]...)
	c.r, c.w = 0, 0
	for {
		if len(rest) > trailerMax {
			return &Error{Code: "MalformedTrailerError"}
		}
		if len(rest) == cap(rest) {
			rest = append(rest, 0)[:len(rest)]
		}
		n, err := c.src.Read(rest[len(rest):cap(rest)])
		rest = rest[:len(rest)+n]
		if err == io.EOF {
			break
		}
		if err != nil {
			return c.early(err)
		}
	}
	if !bytes.HasSuffix(rest, []byte("\n")) && len(bytes.TrimSpace(rest)) > 0 {
		return incomplete("")
	}
	return c.trailerLines(string(rest))
}

func (c *ChunkReader) trailerLines(rest string) error {
	signed, signature := []byte(nil), ""
	for rest != "" {
		var line string
		line, rest, _ = strings.Cut(rest, "\n")
		if line = strings.TrimRight(line, "\r"); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, ":")
		name = strings.ToLower(strings.TrimSpace(name))
		value = strings.TrimSpace(value)
		switch {
		case !ok || name == "" || !c.trailer || signature != "":
			return &Error{Code: "MalformedTrailerError"}
		case name == signatureName && c.signed:
			signature = value
		default:
			c.trailers = append(c.trailers, Field{name, value})
			signed = append(append(append(append(signed, name...), ':'), value...), '\n')
		}
	}
	if !c.signed || !c.trailer {
		return nil
	}
	if len(signature) != 64 {
		return &Error{Code: "MalformedTrailerError", Message: "The trailer is not signed: x-amz-trailer-signature is missing or malformed."}
	}
	sum := sha256.Sum256(signed)
	b := c.chainedString("AWS4-HMAC-SHA256-TRAILER\n")
	return c.compare(hex.AppendEncode(b, sum[:]), []byte(signature))
}
