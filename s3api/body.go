package s3api

import (
	"bytes"
	"container/list"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/sha256-simd"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
)

// xmlBodyMax limits one XML body. It allows 1000 keys of 1024 bytes with every byte escaped.
const xmlBodyMax = 8 << 20

// xmlElementsMax limits the elements of one XML body. It allows 10,000 parts with all checksums.
const xmlElementsMax = 200_000

var _ objects.DeferringBody = (*body)(nil)

// body is a request's body. It decodes aws-chunked and verifies everything that the client promised about the body,
// while the bytes are in the caller's buffer. See objects.Body.
//
// ContentMD5 allows a store that needs the MD5 for the ETag to use the client's Content-MD5, which is verified anyway,
// instead of computing it twice.
type body struct {
	src     io.Reader
	chunks  *sigv4.ChunkReader // src, if the body is aws-chunked
	size    int64
	left    int64
	ended   bool   // the source has returned io.EOF: nothing of the request is left on the connection
	failed  error  // what Read returned instead of io.EOF
	done    error  // permanent result of Read
	trailer string // lower-case name of the checksum's trailer, or ""
	form    bool   // the source is a form's file, whose exact length is known late: size is a maximum

	throttled bool // it is object data, which counts for rate limits
	continues int  // see repeatContinue

	md5     hash.Hash // nil if there is no Content-MD5, or if it is deferred
	wantMD5 []byte
	sha     hash.Hash // of x-amz-content-sha256; may be the same as sum; nil if it is deferred
	wantSHA []byte
	sum     hash.Hash // the object's checksum
	alg     metapb.ChecksumAlgorithm
	want    []byte // as announced in a header
	sums    []*metapb.Checksum
	digests []digest

	deferred *objects.Deferred // the result of Defer; nil before it

	q     *request
	idle  time.Duration
	armed time.Time // when the read deadline was last moved
	began time.Time // when it was first set: the body arrives since then
	firm  bool      // the deadline is not moved, because the body is small and its sender unknown
	rc    *http.ResponseController

	unread *list.Element // its entry in unreadCalls, or nil
}

// newBody returns the request's body without the properties that the headers announce.
func (q *request) newBody() *body {
	b := &body{q: q, src: q.r.Body, idle: q.h.cfg.IdleTimeout, rc: http.NewResponseController(q.w)}
	if q.r.Body == nil {
		b.src = http.NoBody
	}
	return b
}

// openBody prepares the request's body. The error describes what is wrong with the headers. If the client sends no
// checksum and dflt is set, S3's default checksum of objects is computed.
func (q *request) openBody(sizeMax int64, dflt bool) (*body, error) {
	b := q.newBody()
	b.size = q.r.ContentLength
	if q.payload.Chunked() {
		n, err := strconv.ParseInt(q.hdr("X-Amz-Decoded-Content-Length"), 10, 64)
		if err != nil || n < 0 {
			return nil, s3err.New(s3err.MissingContentLength, "You must provide the x-amz-decoded-content-length HTTP header.")
		}
		b.size = n
		b.chunks = sigv4.NewChunkReader(b.src, q.payload, q.seed)
		b.chunks.Standard = q.h.cfg.StandardSHA256
		b.src = b.chunks
	} else if q.hdr("X-Amz-Decoded-Content-Length") != "" {
		// The body has frames, but nothing that was signed describes them: they would be stored with the data.
		return nil, s3err.New(s3err.InvalidRequest, "x-amz-decoded-content-length needs an x-amz-content-sha256 that begins with STREAMING.")
	}
	if b.size < 0 {
		return nil, q.noLength()
	}
	if b.size > sizeMax {
		return nil, s3err.Exceeded(s3err.EntityTooLarge, sizeMax, "bytes", s3err.Field{Name: "ProposedSize", Value: itoa(b.size)}, s3err.Field{Name: "MaxSizeAllowed", Value: itoa(sizeMax)})
	}
	b.left = b.size
	if err := b.promises(q, dflt); err != nil {
		return nil, err
	}
	q.body = b
	return b, nil
}

// noLength rejects a body without a length. AWS has a separate error for bodies with HTTP's chunked encoding.
func (q *request) noLength() error {
	if !slices.Contains(q.r.TransferEncoding, "chunked") {
		return s3err.New(s3err.MissingContentLength, "")
	}
	return s3err.New(s3err.NotImplemented, "", s3err.Field{Name: "Header", Value: "Transfer-Encoding"}).
		WithAdvice("Instead of Transfer-Encoding alone, send Content-Length, or use aws-chunked with x-amz-decoded-content-length.")
}

// promises reads what the headers announce about the body.
func (b *body) promises(q *request, dflt bool) (err error) {
	if b.digests, err = q.digests(); err != nil {
		return err
	}
	if v, ok := q.r.Header["Content-Md5"]; ok {
		sum, err := base64.StdEncoding.DecodeString(v[0])
		if err != nil || len(sum) != md5.Size {
			return s3err.New(s3err.InvalidDigest, "", s3err.Field{Name: "Content-MD5", Value: errs.Clip(v[0])})
		}
		b.md5, b.wantMD5 = md5.New(), sum
	}
	if err := b.checksumHeaders(q); err != nil {
		return err
	}
	if b.alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE && dflt {
		b.alg = metapb.ChecksumAlgorithm_CRC64NVME
	}
	if b.alg != metapb.ChecksumAlgorithm_CHECKSUM_NONE {
		b.sum = checksum.New(b.alg)
	}
	if q.payload == sigv4.PayloadHash {
		sum, err := hex.DecodeString(q.sha256)
		if err != nil || len(sum) != sha256.Size {
			return s3err.New(s3err.InvalidArgument, "x-amz-content-sha256 is not a SHA-256.")
		}
		b.wantSHA = sum
		if b.alg == metapb.ChecksumAlgorithm_SHA256 {
			b.sha = b.sum // one pass serves both
		} else {
			b.sha = sha256.New()
		}
	}
	return nil
}

// checksumHeaders reads x-amz-checksum-*, x-amz-trailer and x-amz-sdk-checksum-algorithm.
func (b *body) checksumHeaders(q *request) error {
	for name, values := range q.r.Header {
		if !strings.HasPrefix(name, "X-Amz-Checksum-") {
			continue
		}
		alg := checksumOfHeader(name)
		if alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
			continue // -Algorithm, -Type, -Mode
		}
		if b.alg != metapb.ChecksumAlgorithm_CHECKSUM_NONE || len(values) > 1 {
			return s3err.New(s3err.InvalidRequest, "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")
		}
		c, ok := parseChecksum(alg, values[0], false)
		if !ok {
			return badChecksumHeader(strings.ToLower(name))
		}
		b.alg, b.want = alg, c.Value
	}
	if err := b.trailerHeader(q); err != nil {
		return err
	}
	v := q.hdr("X-Amz-Sdk-Checksum-Algorithm")
	if v == "" {
		return nil
	}
	switch alg := checksumByName(v); {
	case alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE:
		return unsupportedAlgorithm()
	case b.alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE:
		return s3err.New(s3err.InvalidRequest, "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers were found.")
	case alg != b.alg:
		return s3err.New(s3err.InvalidRequest, "Value for x-amz-sdk-checksum-algorithm header is invalid.")
	}
	return nil
}

func (b *body) trailerHeader(q *request) error {
	v := strings.ToLower(strings.TrimSpace(strings.Join(q.r.Header["X-Amz-Trailer"], ",")))
	if v == "" {
		return nil
	}
	alg := checksumOfHeader(http.CanonicalHeaderKey(v))
	switch {
	case !q.payload.Trailer():
		return s3err.New(s3err.InvalidRequest, "x-amz-trailer needs an x-amz-content-sha256 that announces a trailer.")
	case alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE:
		return s3err.New(s3err.InvalidRequest, "The value specified in the x-amz-trailer header is not supported").
			WithAdvice("Replace " + errs.Clip(v) + " with one checksum, such as x-amz-checksum-crc32.")
	case b.alg != metapb.ChecksumAlgorithm_CHECKSUM_NONE:
		return s3err.New(s3err.InvalidRequest, "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")
	}
	b.alg, b.trailer = alg, v
	return nil
}

// Size is the decoded length in bytes.
func (b *body) Size() int64 { return b.size }

// Checksums returns the body's checksums. They are valid after Read has returned io.EOF.
func (b *body) Checksums() []*metapb.Checksum { return b.sums }

// Algorithm returns the algorithm of the checksum that Read computes.
func (b *body) Algorithm() metapb.ChecksumAlgorithm { return b.alg }

// ContentMD5 returns the MD5 that the client announced, or nil. After Read has returned io.EOF, it is the body's MD5,
// unless Defer has left its verification to the caller.
func (b *body) ContentMD5() []byte {
	if b.wantMD5 == nil && b.alg == metapb.ChecksumAlgorithm_CHECKSUM_MD5 && b.trailer == "" {
		return b.want
	}
	return b.wantMD5
}

// Defer implements objects.DeferringBody.
func (b *body) Defer(hasDigest bool) objects.Deferred {
	if b.deferred != nil {
		return *b.deferred
	}
	later := &objects.Deferred{}
	b.deferred = later
	if b.left != b.size {
		return *later
	}
	if b.chunks != nil && b.chunks.Later() {
		later.Tee = b.chunks.Saw
	}
	if b.md5 != nil {
		b.md5, later.Verify, hasDigest = nil, b.verifyDigest, true
	}
	if hasDigest && b.sha != nil && b.sha != b.sum {
		b.sha, later.Verify, later.SHA256 = nil, b.verifyDigest, true
	}
	return *later
}

// verifyDigest verifies the hashes that Defer has left to its caller.
func (b *body) verifyDigest(d *checksum.Digest) error {
	if b.deferred.SHA256 {
		if err := b.verifySHA256(d.SHA256()); err != nil {
			return b.stop(err)
		}
	}
	if b.wantMD5 != nil {
		if err := b.verifyMD5(d.MD5()); err != nil {
			return b.stop(err)
		}
	}
	return nil
}

func (b *body) verifySHA256(sum [sha256.Size]byte) error {
	if bytes.Equal(sum[:], b.wantSHA) {
		return nil
	}
	return b.refuse(s3err.New(s3err.XAmzContentSHA256Mismatch, "",
		s3err.Field{Name: "ClientComputedContentSHA256", Value: hex.EncodeToString(b.wantSHA)},
		s3err.Field{Name: "S3ComputedContentSHA256", Value: hex.EncodeToString(sum[:])}))
}

func (b *body) verifyMD5(sum [md5.Size]byte) error {
	if bytes.Equal(sum[:], b.wantMD5) {
		return nil
	}
	return b.refuse(s3err.New(s3err.BadDigest, "The Content-MD5 you specified did not match what we received.",
		s3err.Field{Name: "ExpectedDigest", Value: base64.StdEncoding.EncodeToString(b.wantMD5)},
		s3err.Field{Name: "CalculatedDigest", Value: base64.StdEncoding.EncodeToString(sum[:])}))
}

// Read reads decoded bytes into p and hashes them there.
func (b *body) Read(p []byte) (int, error) {
	if b.done != nil {
		return 0, b.done
	}
	if b.left == 0 {
		return 0, b.stop(b.finish())
	}
	if len(p) == 0 {
		return 0, nil
	}
	if int64(len(p)) > b.left {
		p = p[:b.left]
	}
	throttled := b.throttled && len(b.q.throttle.bytes) > 0
	if throttled {
		credit, err := b.q.awaitCredit(b.left)
		if err != nil {
			return 0, b.stop(err)
		}
		p = p[:min(int64(len(p)), credit)]
	}
	if err := b.arm(); err != nil {
		return 0, b.stop(err)
	}
	n, err := b.src.Read(p)
	b.hash(p[:n])
	b.left -= int64(n)
	if throttled {
		b.q.throttle.credit -= int64(n)
	}
	switch {
	case err == nil:
	case err == io.EOF:
		b.ended = true
		if b.form {
			b.size, b.left = b.size-b.left, 0
		}
		if b.left > 0 {
			b.stop(b.refuse(s3err.New(s3err.IncompleteBody, "")))
		} else if n == 0 {
			return 0, b.stop(b.finish())
		}
	default:
		b.stop(b.translate(err))
	}
	if n == 0 {
		return 0, b.done
	}
	return n, nil
}

func (b *body) hash(p []byte) {
	if b.md5 != nil {
		b.md5.Write(p)
	}
	if b.sum != nil {
		b.sum.Write(p)
	}
	if b.sha != nil && b.sha != b.sum {
		b.sha.Write(p)
	}
	for _, d := range b.digests {
		d.Write(p)
	}
}

// stop makes err the result of Read from now on.
func (b *body) stop(err error) error {
	b.done = err
	if err != io.EOF {
		b.failed = err
	}
	b.disarm()
	return err
}

// arm gives the client IdleTimeout from now to send more data. It does not move the deadline at every read, because
// that would cost more than the read. It returns an error if the client is slower than slowest while others need its
// capacity.
func (b *body) arm() error {
	b.q.wait()
	now := time.Now()
	if now.Sub(b.armed) <= b.idle/4 || b.firm && !b.armed.IsZero() {
		return nil
	}
	if b.armed.IsZero() && b.q.expects { // the first read writes 100 Continue
		b.rc.SetWriteDeadline(now.Add(b.idle))
	} else if !b.armed.IsZero() {
		b.repeatContinue(now)
	}
	if b.armed = now; b.began.IsZero() {
		b.began = now
	}
	b.rc.SetReadDeadline(now.Add(b.idle)) // not every ResponseWriter has one
	if b.q.unproven && b.unread == nil {
		b.unread = b.q.h.admission.unread.add(b.rc)
	}
	if err := b.q.tooSlow("body", b.size-b.left, b.began); err != nil {
		return b.translate(err)
	}
	return nil
}

// disarm removes the deadline, which could otherwise expire while the operation is still working.
func (b *body) disarm() {
	b.q.work()
	if b.unread != nil {
		b.q.h.admission.unread.remove(b.unread)
		b.unread = nil
	}
	if !b.armed.IsZero() {
		b.rc.SetReadDeadline(time.Time{})
		b.armed = time.Time{}
	}
}

// refuse gives an S3 error a kind, so that it passes through the store. It must not wrap io.ErrUnexpectedEOF, which has
// another meaning for io.ReadFull and its callers.
func (b *body) refuse(e *s3err.Error) error { return s3err.Wrap("body", e) }

// translate converts an error of the source to an S3 error.
func (b *body) translate(err error) error {
	var sig *sigv4.Error
	var refusal *s3err.Error
	switch {
	case errors.As(err, &sig):
		return b.refuse(signatureError(sig))
	case errors.As(err, &refusal):
		return b.refuse(refusal)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return b.refuse(givenUp(""))
	}
	return b.refuse(&s3err.Error{Code: s3err.IncompleteBody, Err: errors.New(err.Error())})
}

// finish reads the end of the body and verifies what the client promised.
func (b *body) finish() error {
	for !b.ended {
		if err := b.arm(); err != nil {
			return err
		}
		var probe [1]byte
		n, err := b.src.Read(probe[:])
		switch {
		case n > 0:
			return b.refuse(s3err.New(s3err.IncompleteBody, "The request body is longer than announced."))
		case err == io.EOF:
			b.ended = true
		case err != nil:
			return b.translate(err)
		}
	}
	if b.sha != nil {
		if err := b.verifySHA256([sha256.Size]byte(b.sha.Sum(nil))); err != nil {
			return err
		}
	}
	if b.md5 != nil {
		if err := b.verifyMD5([md5.Size]byte(b.md5.Sum(nil))); err != nil {
			return err
		}
	}
	for _, d := range b.digests {
		if e := d.verify(); e != nil {
			return b.refuse(e)
		}
	}
	if err := b.trailers(); err != nil {
		return err
	}
	if b.sum == nil {
		return io.EOF
	}
	got := b.sum.Sum(nil)
	if b.want != nil && !bytes.Equal(got, b.want) {
		text := "The " + checksum.Name(b.alg) + " you specified did not match the calculated checksum."
		return b.refuse(s3err.New(s3err.BadDigest, text).Because(errs.ChecksumMismatch))
	}
	b.sums = []*metapb.Checksum{{Algorithm: b.alg, Value: got}}
	return io.EOF
}

// trailers takes the checksum from the trailer, which must contain exactly the announced one.
func (b *body) trailers() error {
	var sent []sigv4.Field
	if b.chunks != nil {
		sent = b.chunks.Trailers()
	}
	if b.trailer == "" && len(sent) == 0 {
		return nil
	}
	if len(sent) != 1 || sent[0].Name != b.trailer {
		return b.refuse(s3err.New(s3err.MalformedTrailerError, ""))
	}
	c, ok := parseChecksum(b.alg, sent[0].Value, false)
	if !ok {
		return b.refuse(badChecksumHeader(b.trailer + " trailing"))
	}
	b.want = c.Value
	return nil
}

// close ends the use of the body by the store.
func (b *body) close() {
	b.disarm()
	if b.done == nil {
		b.done = errs.New(errs.Closed, "body", "", "read after the request ended")
	}
}

// Initial memory for a document or a form, and the maximum by which it grows at a time.
const (
	documentBytesMin = 4 << 10
	documentStepMax  = 1 << 20
)

// readXML reads an entire XML body. The bytes are valid until the request ends.
func (q *request) readXML() ([]byte, error) {
	large := q.r.ContentLength < 0 || q.r.ContentLength > unauthorizedBytesMax
	if large && q.op.keys != keysOfDocument && q.op.scope != control {
		if err := q.mayEnter(); errs.Is(err, errs.NoSuchBucket) || errs.Is(err, errs.AccessDenied) {
			return nil, err
		}
	}
	doc, err := q.readBody(false)
	if err != nil {
		return nil, err
	}
	return doc, q.reservePage(commandPerByte * q.decoded.Size())
}

// unauthorizedBytesMax is the size up to which a document is decoded before its request is authorized. The store
// authorizes every request, and a second check would cost more than such a document.
const unauthorizedBytesMax = 64 << 10

// readBody reads a document within the limits of the operation's row, and reserves the memory for decoding it.
func (q *request) readBody(firm bool) ([]byte, error) {
	doc, err := q.readDocument(q.op.body.BytesMax, firm)
	if err != nil {
		return nil, err
	}
	return doc, q.holdDecoded(&q.op.body, doc)
}

// readDocument reads an entire body of up to bytesMax. firm means that the sender is unknown and has IdleTimeout for
// the entire body.
func (q *request) readDocument(bytesMax int64, firm bool) ([]byte, error) {
	b, err := q.openBody(bytesMax, false)
	if err != nil {
		if s3err.From(err).Code == s3err.EntityTooLarge {
			err = s3err.New(s3err.MaxMessageLengthExceeded, tooBig((&routing.Body{BytesMax: bytesMax}).TooLarge()), s3err.Field{Name: "MaxMessageLengthBytes", Value: itoa(bytesMax)})
		}
		return nil, err
	}
	b.firm = firm
	q.in = q.in[:0]
	for n := int(b.size); len(q.in) < n; { // memory grows with the received bytes, not with the announced length
		from, to := len(q.in), min(n, max(documentBytesMin, 2*len(q.in)), len(q.in)+documentStepMax)
		// The first bytes of a signed call come with its place, because anonymous clients can use up their memory.
		if from > 0 || !q.unproven {
			if err := q.hold(int64(to - from)); err != nil {
				return nil, err
			}
		}
		q.in = slices.Grow(q.in, to-from)[:to]
		if _, err := io.ReadFull(b, q.in[from:]); err != nil {
			return nil, incompleteXML(err)
		}
	}
	var probe [1]byte
	if _, err := b.Read(probe[:]); err != io.EOF {
		return nil, incompleteXML(err)
	}
	return q.in, nil
}

func incompleteXML(err error) error {
	if err == nil || err == io.EOF || err == io.ErrUnexpectedEOF {
		return s3err.New(s3err.IncompleteBody, "")
	}
	return err
}

// objectBody returns the body of a PutObject or UploadPart.
func (q *request) objectBody() (*body, error) {
	if _, ok := q.r.Header["Content-Range"]; ok {
		return nil, notImplementedHeader("Content-Range") // a part must not be stored as the entire object (RFC 9110 14.5)
	}
	b, err := q.openBody(q.op.body.BytesMax, true)
	if err == nil {
		b.throttled = true
	}
	return b, err
}

// tooBig returns the message for a document beyond a limit of its route: AWS's sentence, and the one with the limit.
func tooBig(err error) string {
	return s3err.MaxMessageLengthExceeded.Message() + " " + sentenceOf(err)
}
