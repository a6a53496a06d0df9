// Package client is cairn's S3 client. It signs requests, sends them over the network or to an http.Handler, and
// decodes errors and listings. It has the one rule for repeating a request (retry.go), for following a bucket to its
// region (region.go) and for checksums (checksum.go). Callers decide only about timeouts.
//
// A status of 300 or above is an *Error. The address in a redirect is never used: it could lead signed data anywhere.
package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
)

// Transport sends a signed request, as the method of http.RoundTripper does.
type Transport func(*http.Request) (*http.Response, error)

// Client sends requests to one server. It is safe for concurrent use while no field changes. It may be copied, and the
// copies share what they learn about the server.
type Client struct {
	Endpoint    *url.URL   // its path is not signed: it is for a proxy that removes it
	VirtualHost bool       // the bucket is part of the host name
	Region      string     // of buckets for which the server has named no other
	Keys        sigv4.Keys // empty: requests are anonymous, and cannot have a Stream
	Transport   Transport
	Now         func() time.Time
	// Patience is how long a request is repeated after its first temporary error response; 0: not at all.
	Patience time.Duration

	signer  *sigv4.Verifier
	places  *places
	breaker *breaker
}

// New returns a client with ShortPatience. It does not connect yet.
func New(endpoint *url.URL, region string, keys sigv4.Keys, transport Transport, now func() time.Time) *Client {
	return &Client{
		Endpoint: endpoint, Region: region, Keys: keys, Transport: transport, Now: now, Patience: ShortPatience,
		signer: sigv4.NewVerifier(), places: &places{}, breaker: newBreaker(),
	}
}

// WithPatience returns a copy of c with another Patience.
func (c *Client) WithPatience(patience time.Duration) *Client {
	other := *c
	other.Patience = patience
	return &other
}

// Do sends a request, and returns the headers and the body of the response, which may have up to bytesMax.
func (c *Client) Do(ctx context.Context, r *Request, bytesMax int64) (header http.Header, body []byte, err error) {
	err = c.repeat(ctx, r, func(at place) (err error) {
		header, body, err = c.doOnce(ctx, r, at, bytesMax)
		return err
	})
	return header, body, err
}

func (c *Client) doOnce(ctx context.Context, r *Request, at place, bytesMax int64) (http.Header, []byte, error) {
	req, finish := c.sign(ctx, r, at)
	resp, err := c.send(req)
	if err != nil {
		return nil, nil, cmp.Or(finish(), err)
	}
	defer resp.Body.Close()
	body, err := ReadBody(resp.Body, bytesMax)
	if err = cmp.Or(finish(), err, completionError(r, resp.Header, body)); err != nil {
		return nil, nil, err
	}
	return resp.Header, body, nil
}

// completionError returns the error in a successful response to CompleteMultipartUpload, or nil. S3 sends the status
// before it knows the result.
func completionError(r *Request, header http.Header, body []byte) error {
	completes := r.Method == http.MethodPost && strings.Contains(r.Query, "uploadId=")
	if !completes || !bytes.Contains(body, []byte("<Code>")) {
		return nil
	}
	e := ParseError(http.StatusInternalServerError, header, body)
	if e.Code == "PreconditionFailed" {
		e.Status = http.StatusPreconditionFailed
	}
	return e
}

// Open is like Do for a request without a Stream, but does not read the response. The caller must close its body.
func (c *Client) Open(ctx context.Context, r *Request) (resp *http.Response, err error) {
	err = c.repeat(ctx, r, func(at place) (err error) {
		req, _ := c.sign(ctx, r, at)
		resp, err = c.send(req)
		return err
	})
	return resp, err
}

func (c *Client) send(req *http.Request) (*http.Response, error) {
	resp, err := c.Transport(req)
	if err != nil || resp.StatusCode < http.StatusMultipleChoices {
		return resp, err
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, errorBytesMax)) // the status is the error
	return nil, ParseError(resp.StatusCode, resp.Header, body)
}

// ReadBody reads the body of a response, and fails if that has more than bytesMax.
func ReadBody(r io.Reader, bytesMax int64) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, bytesMax+1))
	if err == nil && int64(len(body)) > bytesMax {
		return nil, tooLargeError(bytesMax)
	}
	return body, err
}

// tooLargeError is the limit in bytes that a response has exceeded.
type tooLargeError int64

func (e tooLargeError) Error() string {
	return fmt.Sprintf("the response has more than %d bytes", int64(e))
}
