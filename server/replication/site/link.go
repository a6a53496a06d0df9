package site

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/http/httpproxy"

	"cairn/proto/sitepb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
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

	client    client.Client // without a transport, see clientFor
	transport *http.Transport
	limit     *rateLimit
	supported *atomic.Bool // the site has reported a supported format; shared by all copies of the Link
	sender    string       // the value of sitepb.SenderHeader; "": none
	fencer    Fencer       // nil: calls have no fence

	registry     *Registry // nil: the site is not registered, so nothing stops it
	reading      *Link     // see Registry.ReadingLink
	keepsReading bool      // it is that link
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
	c := client.New(endpoint, s.Region, sigv4.Keys{AccessKey: s.AccessKey, SecretKey: s.SecretKey, Token: s.SessionToken}, nil, now)
	c.VirtualHost = s.VirtualHost
	return &Link{Site: s, client: *c, transport: t, limit: newRateLimit(s.BytesPerSecond), supported: &atomic.Bool{}}, nil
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

// WithPatience returns a link that shares everything with l, except its client.Client.Patience.
func (l *Link) WithPatience(patience time.Duration) *Link {
	other := *l
	other.client.Patience = patience
	return &other
}

// AdoptRegion sets the region of a site that is about to be registered, if its endpoint has asked for another one in a
// request for one of these buckets. The link must not be in concurrent use.
func (l *Link) AdoptRegion(buckets ...string) {
	for _, bucket := range buckets {
		if region := l.client.EndpointRegion(bucket); region != l.client.Region {
			l.Site.Region, l.client.Region = region, region
			return
		}
	}
}

// Close closes the idle connections. Requests in progress continue.
func (l *Link) Close() { l.transport.CloseIdleConnections() }

// Requests to a site and its error responses are those of the S3 client.
type (
	Request = client.Request
	Error   = client.Error
)

type guardKey struct{}

// WithGuard returns a context under which links call guard before each request and each piece of a body. They send it
// only if guard returns nil.
func WithGuard(ctx context.Context, guard func(context.Context) error) context.Context {
	return context.WithValue(ctx, guardKey{}, guard)
}

func checkGuard(ctx context.Context) error {
	if guard, ok := ctx.Value(guardKey{}).(func(context.Context) error); ok {
		return guard(ctx)
	}
	return nil
}

// Do is client.Client.Do within the guard of ctx. Only the body of the request counts against the bandwidth limit.
func (l *Link) Do(ctx context.Context, r *Request, bytesMax int64) (http.Header, []byte, error) {
	if err := l.admit(ctx, r); err != nil {
		return nil, nil, err
	}
	c := l.clientFor(r, false)
	send := c.Transport
	c.Transport = func(req *http.Request) (*http.Response, error) {
		if err := checkGuard(ctx); err != nil { // for each attempt: it may have changed during a pause
			return nil, err
		}
		return send(req)
	}
	return c.Do(ctx, r, bytesMax)
}

// Open is client.Client.Open. The body of the response counts against the bandwidth limit.
func (l *Link) Open(ctx context.Context, r *Request) (*http.Response, error) {
	return l.open(ctx, r, true)
}

// OpenUnlimited is Open outside of the bandwidth limit, for data that a client waits for.
func (l *Link) OpenUnlimited(ctx context.Context, r *Request) (*http.Response, error) {
	return l.open(ctx, r, false)
}

func (l *Link) open(ctx context.Context, r *Request, limited bool) (*http.Response, error) {
	if err := l.admit(ctx, r); err != nil {
		return nil, err
	}
	return l.clientFor(r, limited).Open(ctx, r)
}

// clientFor returns a client that sends r within the bandwidth limit, and gives up if the site stalls.
func (l *Link) clientFor(r *Request, limitResponse bool) *client.Client {
	c := l.client
	c.Transport = func(req *http.Request) (*http.Response, error) {
		ctx, cancel := context.WithCancelCause(req.Context())
		stall := time.AfterFunc(stallTimeout, func() { cancel(errors.New(l.Site.noun() + " has stopped responding")) })
		defer stall.Stop()
		req = req.WithContext(ctx)
		req.Header.Set("User-Agent", "cairn-replication") // after signing, because proxies change it
		if l.sender != "" && r.Query != helloQuery {      // which finds out what store it is
			req.Header.Set(sitepb.SenderHeader, l.sender)
		}
		if req.Body != nil {
			req.Body = &requestBody{ctx: ctx, ReadCloser: req.Body, limit: l.limit, stall: stall}
			req.GetBody = nil // a repetition by net/http would bypass the limit and the guard
		}
		resp, err := l.roundTrip(req, r)
		if err != nil {
			defer cancel(nil)
			if errors.Is(err, syscall.ECONNRESET) { // a site that was reset has forgotten all connections
				l.transport.CloseIdleConnections()
			}
			return nil, cmp.Or(context.Cause(ctx), err)
		}
		body := &responseBody{ReadCloser: resp.Body, ctx: ctx, cancel: cancel, stall: stall}
		if limitResponse && resp.StatusCode < http.StatusMultipleChoices {
			body.limit = l.limit
		}
		resp.Body = body
		return resp, nil
	}
	return &c
}

// responseBody ends a response that stalls. If pace is not nil, it also limits its rate.
type responseBody struct {
	io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	limit  *rateLimit
	stall  *time.Timer
}

func (b *responseBody) Read(p []byte) (int, error) {
	b.stall.Reset(stallTimeout)
	n, err := b.ReadCloser.Read(p)
	b.stall.Stop() // waiting for the reader is no fault of the site
	if err != nil && err != io.EOF {
		return n, cmp.Or(context.Cause(b.ctx), err)
	}
	for left := n; left > 0 && b.limit != nil; left -= pieceBytes {
		if stop := b.limit.wait(b.ctx, min(left, pieceBytes)); stop != nil {
			return n, stop
		}
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.cancel(nil)
	b.stall.Stop()
	return b.ReadCloser.Close()
}

// requestBody is the body of a request, within the bandwidth limit and the guard of its context.
type requestBody struct {
	io.ReadCloser
	ctx   context.Context
	limit *rateLimit
	stall *time.Timer
}

func (b *requestBody) Read(p []byte) (int, error) {
	b.stall.Stop() // waiting for this store is no fault of the site
	defer b.stall.Reset(stallTimeout)
	n, err := b.ReadCloser.Read(p[:min(len(p), pieceBytes)])
	if n == 0 {
		return 0, err
	}
	if stop := cmp.Or(b.limit.wait(b.ctx, n), checkGuard(b.ctx)); stop != nil {
		return 0, stop
	}
	return n, err
}
