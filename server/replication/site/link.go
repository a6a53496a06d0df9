package site

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/minio/sha256-simd"
	"golang.org/x/net/http/httpproxy"

	"cairn/proto/sitepb"
	"cairn/s3api/sigv4"
)

const (
	connectTimeout = 10 * time.Second
	// stallTimeout is how long a request may make no progress. There is no limit for a whole request: a large object on
	// a slow link takes days.
	stallTimeout  = 45 * time.Second
	errorBytesMax = 64 << 10
	idleConnsMax  = 64
	proxyConnect  = "proxyconnect" // as net/http calls that operation in its errors
)

// Link sends signed S3 requests to a site. It is safe for concurrent use.
type Link struct {
	Site Site // read-only

	endpoint  *url.URL
	transport *http.Transport
	signer    *sigv4.Verifier
	now       func() time.Time
	pace      *pace
	sender    string // the value of sitepb.SenderHeader; "": none
	fencer    Fencer // nil: calls have no fence
}

// NewLink returns a link to a site. It does not connect yet. Without dial, it uses TCP, and the proxy that the
// environment names for the endpoint.
func NewLink(s Site, dial Dial, now func() time.Time) (*Link, error) {
	if err := s.Check(); err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(s.Endpoint)
	if err != nil {
		return nil, err
	}
	t := &http.Transport{
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12}, TLSHandshakeTimeout: connectTimeout, DisableCompression: true,
		MaxIdleConnsPerHost: idleConnsMax, IdleConnTimeout: time.Minute, WriteBufferSize: 64 << 10, MaxResponseHeaderBytes: errorBytesMax,
		DialContext: (&net.Dialer{Timeout: connectTimeout}).DialContext,
	}
	if dial == nil {
		proxy := httpproxy.FromEnvironment().ProxyFunc()
		t.Proxy = func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }
		t.OnProxyConnectResponse = checkTunnel
	} else {
		t.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) }
	}
	if s.CA != "" {
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		t.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(s.CA))
	}
	return &Link{Site: s, endpoint: endpoint, transport: t, signer: sigv4.NewVerifier(), now: now, pace: newPace(s.BytesPerSecond)}, nil
}

// checkTunnel returns an error if a proxy refuses to connect.
func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	return &net.OpError{Op: proxyConnect, Net: "tcp", Err: fmt.Errorf("the proxy responded with %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))}
}

// roundTrip sends a prepared request, and returns the response with an object as it is stored.
//
// Without Accept-Encoding, proxies such as Caddy decompress objects that are stored with gzip. Google Cloud Storage
// does that unless the request accepts gzip. But that would let proxies compress all other responses, so it is only
// asked for afterwards. The header is not signed, because proxies change it.
func (l *Link) roundTrip(req *http.Request, r *Request) (*http.Response, error) {
	if req.Header.Get("Accept-Encoding") != "" {
		return l.transport.RoundTrip(req)
	}
	req.Header.Set("Accept-Encoding", "identity")
	resp, err := l.transport.RoundTrip(req)
	if err != nil || r.Key == "" || req.Body != nil || resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Encoding") != "" {
		return resp, err
	}
	decompressed := resp.Header.Get("X-Goog-Stored-Content-Encoding") == "gzip"
	if !(r.Method == http.MethodGet && decompressed || r.Method == http.MethodHead && (decompressed || resp.ContentLength < 0)) {
		return resp, nil
	}
	_ = resp.Body.Close() // it only reads
	req = req.Clone(req.Context())
	req.Header.Set("Accept-Encoding", "gzip")
	return l.transport.RoundTrip(req)
}

// Close closes the idle connections. Requests in progress continue.
func (l *Link) Close() { l.transport.CloseIdleConnections() }

// Request is an S3 request.
type Request struct {
	Method      string
	Bucket, Key string      // may be empty
	Query       string      // encoded, see sigv4.EscapeQuery
	Header      http.Header // with canonical names; may be nil
	Body        []byte      // is signed as a whole
	// Stream writes a body of exactly Size bytes instead, which is signed chunk by chunk. It has returned when Do does.
	Stream func(w io.Writer) error
	Size   int64
	// SHA256 is the hash of the stream, if it is known. The stream is then signed as a whole, which every store accepts.
	SHA256 []byte
}

// Error is an error response of a site.
type Error struct {
	Status  int
	Code    string
	Message string
	Detail  string      // cairn's explanation
	Region  string      // that the site expects, if it says so
	Header  http.Header `xml:"-"`
}

func (e *Error) Error() string {
	text := fmt.Sprintf("the site responded with %d %s", e.Status, cmp.Or(e.Code, http.StatusText(e.Status)))
	if why := cmp.Or(e.Detail, e.Message); why != "" {
		text += ": " + why
	}
	return text
}

// Crowded reports whether the site is too busy or too full for any request of this kind.
func (e *Error) Crowded() bool {
	return e.Code == "SlowDown" || e.Status == http.StatusTooManyRequests || e.Status == http.StatusInsufficientStorage
}

// StreamError wraps an error of Request.Stream that the link did not cause.
type StreamError struct{ Err error }

func (e *StreamError) Error() string { return e.Err.Error() }
func (e *StreamError) Unwrap() error { return e.Err }

type guardKey struct{}

// WithGuard returns a context under which links call guard before each request and each piece of a body. They send it
// only if guard returns nil.
func WithGuard(ctx context.Context, guard func(context.Context) error) context.Context {
	return context.WithValue(ctx, guardKey{}, guard)
}

func guarded(ctx context.Context) error {
	if guard, ok := ctx.Value(guardKey{}).(func(context.Context) error); ok {
		return guard(ctx)
	}
	return nil
}

// Do sends a request once and returns the response with its body, of which it reads at most bytesMax. A status of 300
// or above is an *Error: redirects are not followed, because they would lead signed data to another host.
func (l *Link) Do(ctx context.Context, r *Request, bytesMax int64) (http.Header, []byte, error) {
	if err := guarded(ctx); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errors.New("the site has stopped responding")) })
	defer stall.Stop()
	req, finish := l.prepare(ctx, r)
	if req.Body != nil {
		req.Body = &pacedBody{ctx: ctx, ReadCloser: req.Body, pace: l.pace, stall: stall}
	}
	resp, err := l.roundTrip(req, r)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		return nil, nil, cmp.Or(finish(), err)
	}
	defer resp.Body.Close()
	failed := resp.StatusCode >= http.StatusMultipleChoices
	if failed {
		bytesMax = errorBytesMax
	}
	body, err := io.ReadAll(io.LimitReader(&watchedReader{resp.Body, stall}, bytesMax+1))
	switch streamErr := finish(); {
	case streamErr != nil:
		return nil, nil, streamErr
	case failed:
		return nil, nil, errorOf(resp, body)
	case err != nil:
		return nil, nil, cmp.Or(context.Cause(ctx), err)
	case int64(len(body)) > bytesMax:
		return nil, nil, fmt.Errorf("the site's response has more than %d bytes", bytesMax)
	}
	return resp.Header, body, nil
}

// Open is like Do for a request without a body, but returns the body of the response as a stream, within the bandwidth
// limit. The caller must close it.
func (l *Link) Open(ctx context.Context, r *Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errors.New("the site has stopped responding")) })
	defer stall.Stop()
	req, _ := l.prepare(ctx, r)
	resp, err := l.roundTrip(req, r)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		cancel(nil)
		return nil, err
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		resp.Body = &openBody{ReadCloser: resp.Body, ctx: ctx, cancel: cancel, pace: l.pace, stall: stall}
		return resp, nil
	}
	defer cancel(nil)
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorBytesMax)) // the status is the error
	return nil, errorOf(resp, body)
}

// errorOf returns the error in a response with a status of 300 or above.
func errorOf(resp *http.Response, body []byte) *Error {
	e := &Error{}
	_ = xml.Unmarshal(body, e) // proxies and responses to HEAD have no such document
	e.Status, e.Header, e.Region = resp.StatusCode, resp.Header, cmp.Or(e.Region, resp.Header.Get("X-Amz-Bucket-Region"))
	return e
}

// openBody is the body of a response of Open.
type openBody struct {
	io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	pace   *pace
	stall  *time.Timer
}

func (b *openBody) Read(p []byte) (int, error) {
	b.stall.Reset(stallTimeout)
	n, err := b.ReadCloser.Read(p)
	b.stall.Stop() // waiting for the reader is no fault of the site
	if err != nil && err != io.EOF {
		return n, cmp.Or(context.Cause(b.ctx), err)
	}
	for left := n; left > 0; left -= pieceBytes {
		if stop := b.pace.wait(b.ctx, min(left, pieceBytes)); stop != nil {
			return n, stop
		}
	}
	return n, err
}

func (b *openBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}

// prepare returns the signed request. finish ends its stream, and returns a *StreamError if that has failed by itself.
func (l *Link) prepare(ctx context.Context, r *Request) (req *http.Request, finish func() error) {
	host, path := l.endpoint.Host, "/"
	switch {
	case r.Bucket == "":
	case l.Site.VirtualHost:
		host, path = r.Bucket+"."+host, "/"+sigv4.EscapePath(r.Key)
	case r.Key == "":
		path += r.Bucket
	default:
		path += r.Bucket + "/" + sigv4.EscapePath(r.Key)
	}
	u := &url.URL{Scheme: l.endpoint.Scheme, Host: host, RawPath: path, RawQuery: r.Query}
	u.Path, _ = url.PathUnescape(path) // EscapePath made it
	req = (&http.Request{Method: r.Method, URL: u, Host: host, Header: r.Header.Clone()}).WithContext(ctx)
	if req.Header == nil {
		req.Header = http.Header{}
	}
	defer req.Header.Set("User-Agent", "cairn-replication") // after signing, because proxies change it
	if l.sender != "" && r.Query != helloQuery {            // which finds out what store it is
		defer req.Header.Set(sitepb.SenderHeader, l.sender)
	}
	signed := &sigv4.Request{Method: r.Method, Path: path, Query: r.Query, Header: req.Header, Host: host, ContentLength: -1, SignAll: true}
	keys := sigv4.Keys{AccessKey: l.Site.AccessKey, SecretKey: l.Site.SecretKey}
	switch {
	case r.Stream == nil || r.Size == 0:
		sum := sha256.Sum256(r.Body)
		signed.BodySHA256 = hex.EncodeToString(sum[:])
		l.signer.Sign(signed, keys, l.Site.Region, "s3", l.now())
		if req.ContentLength = int64(len(r.Body)); len(r.Body) > 0 {
			req.Body = io.NopCloser(bytes.NewReader(r.Body))
		}
		return req, func() error { return nil }
	case r.SHA256 != nil:
		signed.BodySHA256 = hex.EncodeToString(r.SHA256)
		l.signer.Sign(signed, keys, l.Site.Region, "s3", l.now())
		req.ContentLength = r.Size
		req.Body, finish = piped(r.Stream)
		return req, finish
	}
	var encoder func(io.Writer) *sigv4.ChunkWriter
	req.ContentLength, encoder = l.signer.SignChunks(signed, keys, l.Site.Region, l.now(), r.Size)
	req.Body, finish = piped(func(w io.Writer) error {
		chunks := encoder(w)
		if err := r.Stream(chunks); err != nil {
			return err
		}
		return chunks.Close()
	})
	return req, finish
}

// piped returns a reader of what stream writes. finish stops stream, waits for it, and returns its own error.
func piped(stream func(io.Writer) error) (body io.ReadCloser, finish func() error) {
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

// pacedBody is the body of a request, within the bandwidth limit and the guard of its context.
type pacedBody struct {
	io.ReadCloser
	ctx   context.Context
	pace  *pace
	stall *time.Timer
}

func (b *pacedBody) Read(p []byte) (int, error) {
	b.stall.Stop() // waiting for this store is no fault of the site
	defer b.stall.Reset(stallTimeout)
	n, err := b.ReadCloser.Read(p[:min(len(p), pieceBytes)])
	if n == 0 {
		return 0, err
	}
	if stop := cmp.Or(b.pace.wait(b.ctx, n), guarded(b.ctx)); stop != nil {
		return 0, stop
	}
	return n, err
}

// watchedReader counts each read as progress.
type watchedReader struct {
	r     io.Reader
	stall *time.Timer
}

func (w *watchedReader) Read(p []byte) (int, error) {
	w.stall.Reset(stallTimeout)
	return w.r.Read(p)
}
