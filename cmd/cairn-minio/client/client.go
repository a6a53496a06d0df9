// Package client is the small S3 client of the image cairn-minio.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"cairn/s3api/sigv4"
	"cairn/storage/retry"
)

const (
	documentMax = 32 << 20 // bytes of a response that is read into memory
	retryPause  = 250 * time.Millisecond
)

// Client sends requests to one server. It is not safe for concurrent use.
type Client struct {
	Keys sigv4.Keys // empty: requests are anonymous
	// Patience is how long a request is repeated while the server is unreachable or returns 503. Init containers often
	// start at the same time as their server.
	Patience time.Duration

	base   *url.URL
	region string
	http   *http.Client
	signer *sigv4.Verifier
}

// New returns a client for a URL without a path. secure may be nil.
func New(endpoint string, keys sigv4.Keys, secure *tls.Config) (*Client, error) {
	base, err := url.Parse(endpoint)
	if err != nil || base.Scheme != "http" && base.Scheme != "https" || base.Hostname() == "" || base.User != nil || strings.Trim(base.Path, "/") != "" {
		return nil, errors.New("invalid server URL: use http://HOST:PORT or https://HOST:PORT, without a path")
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext, TLSClientConfig: secure,
		TLSHandshakeTimeout: 10 * time.Second, ResponseHeaderTimeout: 5 * time.Minute, DisableCompression: true,
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // a signature is valid for one host
	return &Client{Keys: keys, base: base, region: "us-east-1", http: &http.Client{Transport: transport, CheckRedirect: stay}, signer: sigv4.NewVerifier()}, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Map contains query parameters or headers.
type Map map[string]string

// Request is one request. Path is not escaped and has no leading slash: "BUCKET/KEY".
type Request struct {
	Method, Path  string
	Query, Header Map
	Body          []byte
	Anonymous     bool
}

// Error is an error response of the server.
type Error struct {
	Status                int `xml:"-" json:"-"`
	Code, Message, Region string
}

func (e *Error) Error() string {
	if e.Code == "" {
		return fmt.Sprintf("the server returned %d %s", e.Status, http.StatusText(e.Status))
	}
	return fmt.Sprintf("%s (%s)", e.Message, e.Code)
}

// HasCode reports whether err is a response with one of these codes.
func HasCode(err error, codes ...string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && slices.Contains(codes, e.Code)
}

// NotFound reports whether err is a response with the status 404.
func NotFound(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == http.StatusNotFound
}

// Open returns the body and the headers of a successful response. The caller closes the body.
func (c *Client) Open(ctx context.Context, r Request) (io.ReadCloser, http.Header, error) {
	patience, cancel := context.WithTimeout(ctx, c.Patience)
	defer cancel()
	for redirected := false; ; {
		response, err := c.send(ctx, r)
		if err == nil {
			return response.Body, response.Header, nil
		}
		refusal, responded := errors.AsType[*Error](err)
		if responded && refusal.Region != "" && refusal.Region != c.region && !redirected && refusal.Status < http.StatusForbidden {
			c.region, redirected = refusal.Region, true
			continue
		}
		// Only requests that had no effect are repeated.
		network, _ := errors.AsType[*net.OpError](err)
		if again := responded && refusal.Status == http.StatusServiceUnavailable || network != nil && network.Op == "dial"; !again {
			return nil, nil, err
		}
		if !retry.Sleep(patience, retryPause) {
			return nil, nil, err
		}
	}
}

func (c *Client) send(ctx context.Context, r Request) (*http.Response, error) {
	var query []string
	for _, name := range slices.Sorted(maps.Keys(r.Query)) {
		query = append(query, name+"="+sigv4.EscapeQuery(r.Query[name]))
	}
	signed := sigv4.Request{Method: r.Method, Path: "/" + sigv4.EscapePath(r.Path), Query: strings.Join(query, "&"),
		Host: c.base.Host, Header: http.Header{}, ContentLength: int64(len(r.Body))}
	for name, value := range r.Header {
		signed.Header.Set(name, value)
	}
	if len(r.Body) > 0 {
		sum := md5.Sum(r.Body) // S3 requires it for settings and in buckets with object lock
		signed.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	if c.Keys.AccessKey != "" && !r.Anonymous {
		sum := sha256.Sum256(r.Body)
		signed.BodySHA256 = hex.EncodeToString(sum[:])
		signed.Header.Set("X-Amz-Content-Sha256", signed.BodySHA256)
		c.signer.Sign(&signed, c.Keys, c.region, "s3", time.Now())
	}
	request, err := http.NewRequestWithContext(ctx, r.Method, c.base.Scheme+"://"+c.base.Host+signed.Path, bytes.NewReader(r.Body))
	if err != nil {
		return nil, err
	}
	request.URL.RawQuery, request.Header = signed.Query, signed.Header
	response, err := c.http.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, fmt.Errorf("cannot reach %s: %w", c.base, failed.Err)
	}
	if err != nil || response.StatusCode < http.StatusMultipleChoices {
		return response, err
	}
	defer response.Body.Close()
	refusal := &Error{Status: response.StatusCode}
	if body, err := io.ReadAll(io.LimitReader(response.Body, documentMax)); err == nil && xml.Unmarshal(body, refusal) != nil {
		_ = json.Unmarshal(body, refusal) // the admin API's form; without either, the status is the error
	}
	refusal.Region = cmp.Or(refusal.Region, response.Header.Get("X-Amz-Bucket-Region"))
	return nil, refusal
}

// Read returns the body of a successful response.
func (c *Client) Read(ctx context.Context, r Request) ([]byte, error) {
	body, _, err := c.Open(ctx, r)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, documentMax+1))
	if len(data) > documentMax {
		return nil, fmt.Errorf("the response is larger than %d MiB", documentMax>>20)
	}
	return data, err
}

// Do sends a request and ignores the body of the response.
func (c *Client) Do(ctx context.Context, r Request) error {
	_, err := c.Read(ctx, r)
	return err
}

// XML decodes the body of the response into out.
func (c *Client) XML(ctx context.Context, r Request, out any) error {
	data, err := c.Read(ctx, r)
	if err != nil {
		return err
	}
	if err := xml.Unmarshal(data, out); err != nil {
		return fmt.Errorf("%s does not respond like S3 (is this the console's port?): %w", c.base, err)
	}
	return nil
}

// Head returns the headers of a bucket or an object.
func (c *Client) Head(ctx context.Context, path string) (http.Header, error) {
	body, header, err := c.Open(ctx, Request{Method: "HEAD", Path: path})
	if err != nil {
		return nil, err
	}
	return header, body.Close()
}
