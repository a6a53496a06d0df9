package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/minio/sha256-simd"

	"cairn/s3api/auth/sigv4"
)

// Request is an S3 request.
type Request struct {
	Method      string
	Bucket, Key string      // not escaped; may be empty
	Query       string      // encoded, see sigv4.EscapeQuery
	Header      http.Header // with canonical names; may be nil
	Body        []byte      // is signed as a whole
	Service     string      // for which Body is signed; default s3
	// Stream writes a body of exactly Size bytes instead, which is signed chunk by chunk. It has returned when Do does.
	Stream func(w io.Writer) error
	Size   int64
	// SHA256 and MD5 are the hashes of the body, if they are known. A Stream with SHA256 is signed as a whole, which every
	// store accepts, and must write the same bytes if it is called again. Any other Stream is called at most once.
	SHA256, MD5 []byte
	// OnlyMD5 signs Body through its Content-MD5 alone, which saves both sides a hash. It is for a PUT of authenticated data.
	OnlyMD5 bool
	// Idempotent allows repeating a write that may have arrived. In a bucket with versioning, that can add a second
	// version, and a conditional write can fail against itself: see Error.Repeated.
	Idempotent bool
}

func (r *Request) reads() bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// canResend reports whether the body is available for another attempt.
func (r *Request) canResend() bool { return r.Stream == nil || r.SHA256 != nil }

// bodySHA256 returns the hash of a body that is signed as a whole, in hex.
func (r *Request) bodySHA256() string {
	if r.OnlyMD5 {
		return sigv4.UnsignedPayload
	}
	if r.SHA256 != nil {
		return hex.EncodeToString(r.SHA256)
	}
	sum := sha256.Sum256(r.Body)
	return hex.EncodeToString(sum[:])
}

// Path returns the escaped path of the service, a bucket or an object.
func Path(bucket, key string) string {
	if bucket == "" || key == "" {
		return "/" + sigv4.EscapePath(bucket)
	}
	return "/" + sigv4.EscapePath(bucket+"/"+key)
}

// sign returns the signed request. finish ends its stream, and returns a *StreamError if that has failed by itself.
func (c *Client) sign(ctx context.Context, r *Request, at place) (req *http.Request, finish func() error) {
	host, path := at.host, Path(r.Bucket, r.Key)
	if c.VirtualHost && r.Bucket != "" {
		host, path = r.Bucket+"."+host, "/"+sigv4.EscapePath(r.Key)
	}
	u := &url.URL{Scheme: c.Endpoint.Scheme, Host: host, RawPath: strings.TrimRight(c.Endpoint.EscapedPath(), "/") + path, RawQuery: r.Query}
	u.Path, _ = url.PathUnescape(u.RawPath) // it was just escaped
	req = (&http.Request{Method: r.Method, URL: u, Host: host, Header: r.Header.Clone()}).WithContext(ctx)
	if req.Header == nil {
		req.Header = http.Header{}
	}
	addMD5(req.Header, r)
	signed := &sigv4.Request{Method: r.Method, Path: path, Query: r.Query, Header: req.Header, Host: host, ContentLength: -1, SignAll: true}
	switch {
	case r.Stream == nil || r.Size == 0:
		if c.Keys.AccessKey != "" {
			signed.BodySHA256 = r.bodySHA256()
			c.signer.Sign(signed, c.Keys, at.region, cmp.Or(r.Service, "s3"), c.Now())
		}
		if req.ContentLength = int64(len(r.Body)); len(r.Body) > 0 {
			req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(r.Body)), nil }
			req.Body, _ = req.GetBody()
		}
		return req, func() error { return nil }
	case r.SHA256 != nil:
		signed.BodySHA256 = r.bodySHA256()
		c.signer.Sign(signed, c.Keys, at.region, "s3", c.Now())
		req.ContentLength = r.Size
		req.Body, finish = pipeBody(r.Stream)
		return req, finish
	}
	var encoder func(io.Writer) *sigv4.ChunkWriter
	req.ContentLength, encoder = c.signer.SignChunks(signed, c.Keys, at.region, c.Now(), r.Size)
	req.Body, finish = pipeBody(func(w io.Writer) error {
		chunks := encoder(w)
		if err := r.Stream(chunks); err != nil {
			return err
		}
		return chunks.Close()
	})
	return req, finish
}

// pipeBody returns a reader of what stream writes. finish stops stream, waits for it, and returns its own error.
func pipeBody(stream func(io.Writer) error) (body io.ReadCloser, finish func() error) {
	pr, pw := io.Pipe()
	w := &pipeWriter{pw: pw}
	var own error
	var running sync.WaitGroup
	running.Go(func() {
		err := stream(w)
		if err != nil && !w.closed {
			own = &StreamError{err}
		}
		pw.CloseWithError(err)
	})
	return pr, func() error {
		_ = pr.Close() // never fails
		running.Wait()
		return own
	}
}

// pipeWriter notes whether the reader has gone.
type pipeWriter struct {
	pw     *io.PipeWriter
	closed bool
}

func (w *pipeWriter) Write(p []byte) (int, error) {
	n, err := w.pw.Write(p)
	w.closed = w.closed || err != nil
	return n, err
}
