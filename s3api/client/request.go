package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/minio/sha256-simd"

	"cairn/s3api/sigv4"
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
	// SHA256 is the hash of the stream, if it is known. The stream is then signed as a whole, which every store accepts.
	SHA256 []byte
}

// WithMD5 returns a copy of r with the Content-Md5 of its body, which S3 requires for settings and with object lock.
func (r Request) WithMD5() *Request {
	if len(r.Body) > 0 {
		sum, header := md5.Sum(r.Body), http.Header{}
		maps.Copy(header, r.Header)
		header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
		r.Header = header
	}
	return &r
}

// Path returns the escaped path of the service, a bucket or an object.
func Path(bucket, key string) string {
	if bucket == "" || key == "" {
		return "/" + sigv4.EscapePath(bucket)
	}
	return "/" + sigv4.EscapePath(bucket+"/"+key)
}

// sign returns the signed request. finish ends its stream, and returns a *StreamError if that has failed by itself.
func (c *Client) sign(ctx context.Context, r *Request) (req *http.Request, finish func() error) {
	host, path := c.Endpoint.Host, Path(r.Bucket, r.Key)
	if c.VirtualHost && r.Bucket != "" {
		host, path = r.Bucket+"."+host, "/"+sigv4.EscapePath(r.Key)
	}
	u := &url.URL{Scheme: c.Endpoint.Scheme, Host: host, RawPath: strings.TrimRight(c.Endpoint.EscapedPath(), "/") + path, RawQuery: r.Query}
	u.Path, _ = url.PathUnescape(u.RawPath) // it was just escaped
	req = (&http.Request{Method: r.Method, URL: u, Host: host, Header: r.Header.Clone()}).WithContext(ctx)
	if req.Header == nil {
		req.Header = http.Header{}
	}
	signed := &sigv4.Request{Method: r.Method, Path: path, Query: r.Query, Header: req.Header, Host: host, ContentLength: -1, SignAll: true}
	switch {
	case r.Stream == nil || r.Size == 0:
		if c.Keys.AccessKey != "" {
			sum := sha256.Sum256(r.Body)
			signed.BodySHA256 = hex.EncodeToString(sum[:])
			c.signer.Sign(signed, c.Keys, c.Region, cmp.Or(r.Service, "s3"), c.Now())
		}
		if req.ContentLength = int64(len(r.Body)); len(r.Body) > 0 {
			req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(r.Body)), nil }
			req.Body, _ = req.GetBody()
		}
		return req, func() error { return nil }
	case r.SHA256 != nil:
		signed.BodySHA256 = hex.EncodeToString(r.SHA256)
		c.signer.Sign(signed, c.Keys, c.Region, "s3", c.Now())
		req.ContentLength = r.Size
		req.Body, finish = pipeBody(r.Stream)
		return req, finish
	}
	var encoder func(io.Writer) *sigv4.ChunkWriter
	req.ContentLength, encoder = c.signer.SignChunks(signed, c.Keys, c.Region, c.Now(), r.Size)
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
