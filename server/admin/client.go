package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/storage/codec/seal"
)

// Client calls the admin API of a process.
type Client struct {
	Base      string // "http://127.0.0.1:9001"
	AccessKey string
	SecretKey string
	KeysFrom  string       // where the keys are configured, for messages
	HTTP      *http.Client // nil is http.DefaultClient
	// Unsent, if not nil, makes changes wait for the secondary. It receives the reason if one may not have arrived there.
	// Such a Client must not be used concurrently.
	Unsent *string
}

// responseBytesMax limits a response, or one line of a stream, such as a report with its list of problems.
const responseBytesMax = 64 << 20

// Ready returns nil if the process serves reads and writes, and otherwise the reason why it does not. It needs no
// credentials.
func (c *Client) Ready(ctx context.Context) error {
	return Command[None]{pattern: "GET /health/ready"}.Call(ctx, &Client{Base: c.Base, HTTP: c.HTTP}, None{})
}

// request is a call before its authentication.
type request struct {
	method string
	target string // path and query, without the path of Client.Base, which a proxy removes
	body   []byte
}

// response has the status 200.
type response struct {
	*http.Response
	key *seal.Key // of the request; nil if it was not signed
}

// send returns an error unless the status is 200. It repeats only requests that were rejected before they had an
// effect.
func (c *Client) send(ctx context.Context, r request) (response, error) {
	if c.AccessKey == "" {
		return c.do(ctx, r, http.Header{})
	}
	resp, err := c.sendSigned(ctx, r, time.Now())
	refused, ok := errors.AsType[*RefusedError](err)
	if !ok {
		return resp, err
	}
	if now, ok := serverTime(refused.header, resp.key); ok {
		return c.sendSigned(ctx, r, now)
	}
	return resp, err
}

// sendSigned returns the key of the request even with an error.
func (c *Client) sendSigned(ctx context.Context, r request, at time.Time) (response, error) {
	nonce := rand.Text()
	key := bodyKey(c.SecretKey, nonce)
	if len(r.body) > 0 {
		r.body = key.Seal(r.body, sealedRequest)
	}
	signed := &sigv4.Request{Method: r.method, Host: anyHost, Header: http.Header{nonceHeader: {nonce}}, BodySHA256: hashOf(r.body)}
	signed.Path, signed.Query, _ = strings.Cut(r.target, "?")
	sigv4.NewVerifier().Sign(signed, sigv4.Keys{AccessKey: c.AccessKey, SecretKey: c.SecretKey}, signingRegion, signingService, at)
	resp, err := c.do(ctx, r, signed.Header)
	resp.key = key
	return resp, err
}

// serverTime returns the content of an authentic clockHeader.
func serverTime(h http.Header, key *seal.Key) (time.Time, bool) {
	sealed, _ := base64.StdEncoding.DecodeString(h.Get(clockHeader)) // each error leads to the next one
	text, _ := key.Open(sealed, sealedClock)
	now, err := time.Parse(time.RFC3339, string(text))
	return now, err == nil
}

func (c *Client) do(ctx context.Context, r request, header http.Header) (response, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, c.Base+r.target, bytes.NewReader(r.body))
	if err != nil {
		return response{}, err
	}
	if req.Header = header; c.Unsent != nil {
		header.Set(awaitHeader, "true")
	}
	resp, err := cmp.Or(c.HTTP, http.DefaultClient).Do(req)
	if err != nil {
		return response{}, explainTransportError(c.Base, r.method, err)
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
		if other := describeOtherService(c.Base, resp, text); other != "" {
			text = []byte(other)
		}
		return response{}, &RefusedError{
			Status: resp.StatusCode, Text: strings.TrimSpace(string(text)), NewNode: parseNewNode(resp.Header), header: resp.Header,
		}
	}
	c.noteUnsent(resp.Header)
	return response{Response: resp}, nil
}

// RefusedError is a response of the admin API with a status other than 200, so the server is reachable.
type RefusedError struct {
	Status  int
	Text    string
	NewNode *NewNode // nil unless the server says that it belongs to no cluster

	header http.Header
}

func (e *RefusedError) Error() string {
	if e.Text == "" {
		return fmt.Sprintf("the server responded with %d %s", e.Status, http.StatusText(e.Status))
	}
	return e.Text
}
