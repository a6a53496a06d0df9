// Package keyservice calls external key services: the transit engine of a Vault or OpenBao, and
// services with AWS's KMS API. It encrypts and decrypts keys that were generated here, and nothing
// else.
//
// It repeats no request and remembers nothing, because package kms does both.
package keyservice

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/kms"
	"cairn/server/netutil/dialtls"
	"cairn/storage/base/errs"
)

const (
	answerMax      = 64 << 10 // bytes of a response
	dialMax        = 3 * time.Second
	connectionsMax = 32
)

// Open returns a client for a key service. The service need not be reachable.
func Open(o *kms.ExternalService) (kms.Wrapper, error) {
	tls := dialtls.Config{CAPEM: o.CA}
	secure, err := tls.Client()
	if err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, "", o.Name, err)
	}
	w := web{name: o.Name, client: &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: dialMax}).DialContext, TLSClientConfig: secure, TLSHandshakeTimeout: dialMax,
			MaxIdleConnsPerHost: connectionsMax, MaxConnsPerHost: connectionsMax, IdleConnTimeout: time.Minute,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // credentials are only for this service
	}}
	if o.Kind == kms.KindAWS {
		return newAWS(w, o)
	}
	return newVault(w, o)
}

// web sends requests and receives responses as JSON over HTTP.
type web struct {
	name   string
	client *http.Client
}

// answer is a response of a service.
type answer struct {
	status int
	body   []byte
	moved  string // target of a redirect
}

// ask sends a request, with in as its body unless in is nil.
func (w *web) ask(ctx context.Context, method, url string, in any, prepare func(r *http.Request, body []byte) error) (a answer, err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return a, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return a, errs.Wrap(errs.InvalidArgument, "", w.name, err)
	}
	if err := prepare(r, body); err != nil {
		return a, err
	}
	resp, err := w.client.Do(r)
	if err != nil {
		return a, errs.Wrap(errs.Unavailable, "", w.name, err)
	}
	defer resp.Body.Close()
	a.status, a.moved = resp.StatusCode, resp.Header.Get("Location")
	if a.body, err = io.ReadAll(io.LimitReader(resp.Body, answerMax)); err != nil {
		return a, errs.Wrap(errs.Unavailable, "", w.name, err)
	}
	return a, nil
}

// nonsense returns the error for a response that cannot be from a key service.
func (w *web) nonsense(a answer) error {
	return errs.Newf(errs.Unavailable, "", w.name, "it responds with %d, but not like a key service: %.100q", a.status, a.body)
}

// refused returns an error with the service's own message.
func (w *web) refused(kind errs.Kind, a answer, words string) error {
	return &errs.Error{Kind: kind, Subject: w.name, Detail: fmt.Sprintf("it responds with %d: %s", a.status, strings.TrimSpace(words[:min(len(words), 300)]))}
}
