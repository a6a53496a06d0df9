// Package client adds what the image cairn-minio needs to s3api/client: waiting for the server to start, uploads in
// parts, and policies for anonymous access.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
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

	"cairn/s3api/auth/sigv4"
	s3client "cairn/s3api/client"
	"cairn/storage/base/retry"
)

const (
	documentMax = 32 << 20 // bytes of a response that is read into memory
	retryPause  = 250 * time.Millisecond
)

// Client sends requests to one server. It is not safe for concurrent use.
type Client struct {
	Keys sigv4.Keys // empty: requests are anonymous
	// RetryTimeout is how long a request is repeated while the server is unreachable or returns 503. Init containers often
	// start at the same time as their server.
	RetryTimeout time.Duration

	s3        *s3client.Client // without keys
	transport *http.Transport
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
	s3 := s3client.New(base, "us-east-1", sigv4.Keys{}, transport.RoundTrip, time.Now).WithPatience(0) // see RetryTimeout
	return &Client{Keys: keys, s3: s3, transport: transport}, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// URL returns the address of a bucket or an object.
func (c *Client) URL(bucket, key string) string {
	return strings.TrimSuffix(c.s3.Endpoint.String(), "/") + s3client.Path(bucket, key)
}

// Map contains query parameters or headers.
type Map map[string]string

// Request is one request. Path is not escaped and has no leading slash: "BUCKET/KEY".
type Request struct {
	Method, Path  string
	Query, Header Map
	Body          []byte
	Anonymous     bool
	RawQuery      string // encoded; replaces Query
}

// withText gives an error response the wording of the image's commands.
func withText(e *s3client.Error) error {
	if admin := (struct{ Code, Message string }{}); json.Unmarshal(e.Body, &admin) == nil { // the admin API's form
		e.Code, e.Message = admin.Code, admin.Message
	}
	if e.Text = fmt.Sprintf("%s (%s)", strings.TrimSpace(e.Message+" "+e.Detail), e.Code); e.Code == "" {
		e.Text = fmt.Sprintf("the server returned %d %s", e.Status, http.StatusText(e.Status))
	}
	return e
}

// Open returns the body and the headers of a successful response. The caller closes the body.
func (c *Client) Open(ctx context.Context, r Request) (io.ReadCloser, http.Header, error) {
	retryCtx, cancel := context.WithTimeout(ctx, c.RetryTimeout)
	defer cancel()
	for {
		response, err := c.send(ctx, r)
		if err == nil {
			return response.Body, response.Header, nil
		}
		refusal, responded := errors.AsType[*s3client.Error](err)
		// Only requests that had no effect are repeated.
		network, _ := errors.AsType[*net.OpError](err)
		if again := responded && refusal.Status == http.StatusServiceUnavailable || network != nil && network.Op == "dial"; !again {
			return nil, nil, err
		}
		if !retry.Sleep(retryCtx, retryPause) {
			return nil, nil, err
		}
	}
}

func (c *Client) send(ctx context.Context, r Request) (*http.Response, error) {
	var query []string
	for _, name := range slices.Sorted(maps.Keys(r.Query)) {
		query = append(query, name+"="+sigv4.EscapeQuery(r.Query[name]))
	}
	request := s3client.Request{Method: r.Method, Query: cmp.Or(r.RawQuery, strings.Join(query, "&")), Header: http.Header{}, Body: r.Body}
	request.Bucket, request.Key, _ = strings.Cut(r.Path, "/")
	for name, value := range r.Header {
		request.Header.Set(name, value)
	}
	s3 := *c.s3
	if !r.Anonymous {
		s3.Keys = c.Keys
	}
	response, err := s3.Open(ctx, &request)
	if e := s3client.AsError(err); e != nil {
		return nil, withText(e)
	} else if err != nil {
		return nil, fmt.Errorf("cannot reach %s: %w", c.s3.Endpoint, err)
	}
	return response, nil
}

// Read returns the body of a successful response.
func (c *Client) Read(ctx context.Context, r Request) ([]byte, error) {
	data, _, err := c.ReadWithHeader(ctx, r)
	return data, err
}

// ReadWithHeader is like Read, but also returns the headers of the response.
func (c *Client) ReadWithHeader(ctx context.Context, r Request) ([]byte, http.Header, error) {
	body, header, err := c.Open(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	defer body.Close()
	data, err := s3client.ReadBody(body, documentMax)
	return data, header, err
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
		return fmt.Errorf("%s does not respond like S3 (is this the console's port?): %w", c.s3.Endpoint, err)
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
