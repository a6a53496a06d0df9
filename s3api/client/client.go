// Package client is cairn's S3 client. It signs requests, sends them over the network or to an http.Handler, and
// decodes errors and listings. Callers decide about timeouts and retries.
//
// A status of 300 or above is an *Error. Redirects are not followed: they would lead signed data to another host.
package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"cairn/s3api/sigv4"
)

// Transport sends a signed request, as the method of http.RoundTripper does.
type Transport func(*http.Request) (*http.Response, error)

// Client sends requests to one server. It may be copied, and is safe for concurrent use while no field changes.
type Client struct {
	Endpoint    *url.URL // its path is not signed: it is for a proxy that removes it
	VirtualHost bool     // the bucket is part of the host name
	Region      string
	Keys        sigv4.Keys // empty: requests are anonymous, and cannot have a Stream
	Transport   Transport
	Now         func() time.Time

	signer *sigv4.Verifier
}

// New returns a client. It does not connect yet.
func New(endpoint *url.URL, region string, keys sigv4.Keys, transport Transport, now func() time.Time) *Client {
	return &Client{Endpoint: endpoint, Region: region, Keys: keys, Transport: transport, Now: now, signer: sigv4.NewVerifier()}
}

// Do sends a request once, and returns the headers and the body of the response, which may have up to bytesMax.
func (c *Client) Do(ctx context.Context, r *Request, bytesMax int64) (http.Header, []byte, error) {
	req, finish := c.sign(ctx, r)
	resp, err := c.send(req)
	if err != nil {
		return nil, nil, cmp.Or(finish(), err)
	}
	defer resp.Body.Close()
	body, err := ReadBody(resp.Body, bytesMax)
	if err = cmp.Or(finish(), err); err != nil {
		return nil, nil, err
	}
	return resp.Header, body, nil
}

// Open is like Do for a request without a Stream, but does not read the response. The caller must close its body.
func (c *Client) Open(ctx context.Context, r *Request) (*http.Response, error) {
	req, _ := c.sign(ctx, r)
	return c.send(req)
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
		return nil, fmt.Errorf("the response has more than %d bytes", bytesMax)
	}
	return body, err
}
