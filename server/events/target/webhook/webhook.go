// Package webhook delivers events with HTTP POST.
//
// A request contains one event, as its document. Within a call of Send, the next request waits for the
// response. A receiver that prefers fewer requests gets several events in one, as a JSON array of documents.
//
// With a secret, each request is signed, so that a receiver can verify its sender and time. The
// signature is the HMAC-SHA256 of the timestamp as it is in its header, a period, and the body:
//
//	X-Cairn-Timestamp: 1800000000
//	X-Cairn-Signature: sha256=<hexadecimal>
//
// The status of the response decides. 2xx acknowledges a message. For the audit trail, 413 and 422 mean that this
// message will never be accepted. A status about the receiver's state or cairn's access (401, 403,
// 404, 429 and the like, 3xx, 5xx) makes the caller retry, after the time in Retry-After. Other
// 4xx, such as 400, are used for both, and target.Deliver finds out. Redirects are not followed: a
// body that is signed for one receiver goes to no other one.
//
// The Content-Type is the message's: application/json, or application/cloudevents+json for a
// CloudEvent in structured mode. For several, it is application/cloudevents-batch+json.
package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// Config contains the receiver's URL and how to send events. Environment variables for proxies are ignored.
type Config struct {
	URL           string         // http or https, without user information
	Secret        string         // for the signature; default: none, and requests are not signed
	Authorization string         // value of that header, as "Bearer TOKEN"; default: none
	TLS           dialtls.Config // of https
	Batch         int            // events in a request, 1 to 1000; default 1. If it is more than 1, the body is always an array
	Timeout       time.Duration  // of a request, including its response; default 10 s
}

const (
	batchMax     = 1000
	batchBytes   = 4 << 20  // a request gets no further events beyond this size
	answerBytes  = 64 << 10 // bytes of a response that are read, so that its connection can be reused
	excerptBytes = 200      // bytes of it that an error contains

	cloudEvents = "application/cloudevents-batch+json" // the type of an array of CloudEvents
)

// Validate reports a problem with the configuration.
func (c *Config) Validate() error {
	u, err := url.Parse(c.URL)
	switch {
	case c.URL == "":
		return errors.New("webhook: the URL is missing")
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return errors.New("webhook: give the URL as http://HOST/PATH or https://HOST/PATH")
	case u.User != nil:
		return errors.New("webhook: the URL holds a user: give it as the authorization instead (Basic ...)")
	case u.Fragment != "":
		return errors.New("webhook: the URL has a fragment, which is never sent: remove it")
	case u.Scheme == "http" && c.TLS != dialtls.Config{}:
		return errors.New("webhook: TLS is configured but the URL is http: make it https")
	case strings.ContainsAny(c.Authorization, "\r\n\x00"):
		return errors.New("webhook: the authorization must be one line")
	case c.Batch < 0 || c.Batch > batchMax:
		return fmt.Errorf("webhook: the number of events in a request is 1 to %d", batchMax)
	case c.Timeout < 0:
		return errors.New("webhook: the timeout is negative")
	}
	return c.TLS.Validate()
}

type hook struct {
	conf   Config
	host   string
	client *http.Client
	closed atomic.Bool
}

// Open returns the target. It does not connect yet.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Batch == 0 {
		c.Batch = 1
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	u, err := url.Parse(c.URL)
	if err != nil {
		return nil, err
	}
	tls, err := c.TLS.Client()
	if err != nil {
		return nil, err
	}
	return &hook{conf: c, host: u.Host, client: &http.Client{
		Timeout:       c.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:            (&net.Dialer{Timeout: c.Timeout}).DialContext,
			TLSClientConfig:        tls,
			TLSHandshakeTimeout:    c.Timeout,
			ForceAttemptHTTP2:      true,
			MaxIdleConns:           target.ConcurrencyMax,
			MaxIdleConnsPerHost:    target.ConcurrencyMax,
			IdleConnTimeout:        90 * time.Second,
			MaxResponseHeaderBytes: answerBytes,
			DisableCompression:     true,
		},
	}}, nil
}

func (h *hook) Send(ctx context.Context, batch []target.Message) (int, error) {
	acked := 0
	limit := h.conf.Batch
	for acked < len(batch) {
		n := chunk(batch[acked:], limit)
		err := h.post(ctx, batch[acked:acked+n])
		if n > 1 && ofMessage(err) {
			limit = 1 // one of them is rejected: the next requests show which one
			continue
		}
		if err != nil {
			if !ofMessage(err) {
				h.client.CloseIdleConnections() // the name or the load balancer may now lead elsewhere
			}
			return acked, err
		}
		acked += n
	}
	return acked, nil
}

// RequestSize implements target.RequestTarget.
func (h *hook) RequestSize() int { return h.conf.Batch }

// ofMessage reports whether an error may refer to the message itself.
func ofMessage(err error) bool {
	var rejected *target.Rejected
	var doubtful *target.AmbiguousError
	return errors.As(err, &rejected) || errors.As(err, &doubtful)
}

// chunk returns the number of messages in the next request. All of them have the same type.
func chunk(batch []target.Message, limit int) int {
	n, size := 0, 0
	for n < min(len(batch), limit) && batch[n].Type == batch[0].Type {
		size += len(batch[n].Body)
		if n > 0 && size > batchBytes {
			break
		}
		n++
	}
	return n
}

func (h *hook) post(ctx context.Context, messages []target.Message) error {
	body, kind := messages[0].Body, messages[0].ContentType()
	if h.conf.Batch > 1 {
		kind = strings.Replace(kind, target.CloudEvent, cloudEvents, 1)
		size := 2
		for _, m := range messages {
			size += len(m.Body) + 1
		}
		body = append(make([]byte, 0, size), '[')
		for i, m := range messages {
			if i > 0 {
				body = append(body, ',')
			}
			body = append(body, m.Body...)
		}
		body = append(body, ']')
	}
	req, err := h.request(ctx, http.MethodPost, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", kind)
	if h.conf.Batch == 1 {
		req.Header.Set("X-Cairn-Event-Id", messages[0].ID)
		req.Header.Set("X-Cairn-Event", messages[0].Event)
	}
	resp, excerpt, err := h.do(req)
	if err != nil {
		return err
	}
	if resp.StatusCode/100 == 2 {
		return nil
	}
	return judged(resp, h.refusal(resp, excerpt))
}

// judged returns the meaning of a response other than 2xx for the message.
func judged(resp *http.Response, err error) error {
	switch resp.StatusCode {
	case http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return &target.Rejected{Err: err}
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusProxyAuthRequired, http.StatusRequestTimeout, http.StatusGone, http.StatusMisdirectedRequest, http.StatusLocked,
		http.StatusTooEarly, http.StatusUpgradeRequired, http.StatusTooManyRequests:
	default:
		if resp.StatusCode/100 == 4 {
			return &target.AmbiguousError{Err: err}
		}
	}
	if after := retryAfter(resp.Header); after > 0 {
		return &target.Later{Err: err, After: after}
	}
	return err
}

// retryAfter returns how long the response asks the caller to wait. The header contains seconds or a date. A date is
// compared with the response's own Date header if there is one.
func retryAfter(h http.Header) time.Duration {
	text := strings.TrimSpace(h.Get("Retry-After"))
	if n, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(n) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return at.Sub(now)
}

func (h *hook) request(ctx context.Context, method string, body []byte) (*http.Request, error) {
	if h.closed.Load() {
		return nil, errors.New("webhook: closed")
	}
	req, err := http.NewRequestWithContext(ctx, method, h.conf.URL, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("webhook: %w", err)
	}
	req.Header.Set("User-Agent", "cairn")
	if h.conf.Authorization != "" {
		req.Header.Set("Authorization", h.conf.Authorization)
	}
	stamp := strconv.FormatInt(time.Now().Unix(), 10)
	req.Header.Set("X-Cairn-Timestamp", stamp)
	if h.conf.Secret != "" {
		mac := hmac.New(sha256.New, []byte(h.conf.Secret))
		mac.Write([]byte(stamp + "."))
		mac.Write(body)
		req.Header.Set("X-Cairn-Signature", "sha256="+hex.EncodeToString(mac.Sum(nil)))
	}
	return req, nil
}

// do reads the response to its end, or up to the limit, and closes the body. Errors contain the host instead of the
// entire URL, which may contain a secret.
func (h *hook) do(req *http.Request) (*http.Response, string, error) {
	resp, err := h.client.Do(req)
	if err != nil {
		if ended := context.Cause(req.Context()); ended != nil {
			err = ended
		}
		if u := (*url.Error)(nil); errors.As(err, &u) {
			err = u.Err
		}
		return nil, "", fmt.Errorf("webhook: %s: %w", h.host, err)
	}
	defer resp.Body.Close()
	start := make([]byte, excerptBytes)
	n, err := io.ReadFull(resp.Body, start)
	if err == nil {
		io.Copy(io.Discard, io.LimitReader(resp.Body, answerBytes)) // only so that the connection can be reused: the status is all that counts
	}
	return resp, string(start[:n]), nil
}

func (h *hook) refusal(resp *http.Response, excerpt string) error {
	text := fmt.Sprintf("webhook: %s responds with %d %s", h.host, resp.StatusCode, http.StatusText(resp.StatusCode))
	if after := resp.Header.Get("Retry-After"); after != "" {
		text += fmt.Sprintf(", to be tried again after %.40q", after)
	}
	switch resp.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired:
		text += ": check the authorization and the secret"
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusGone:
		text += ": check the URL"
	}
	if resp.StatusCode/100 == 3 {
		text += ": redirects are not followed: configure the URL it leads to"
	} else if excerpt = strings.ToValidUTF8(strings.TrimSpace(excerpt), "?"); excerpt != "" {
		text += fmt.Sprintf(": %q", excerpt)
	}
	return errors.New(text)
}

// Check verifies that an HTTP server responds. It sends HEAD and accepts any response: many receivers support only
// POST, and their responses to other methods (403, 404, 405, and 502 if they crash) say nothing about events.
func (h *hook) Check(ctx context.Context) error {
	req, err := h.request(ctx, http.MethodHead, nil)
	if err != nil {
		return err
	}
	_, _, err = h.do(req)
	return err
}

func (h *hook) Close() error {
	h.closed.Store(true)
	h.client.CloseIdleConnections()
	return nil
}
