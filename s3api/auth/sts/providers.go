package sts

import (
	"cmp"
	"context"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/sync/singleflight"

	"cairn/s3api/auth/iam"
)

// Limits for requests to identity providers.
const (
	fetchMax      = 5 * time.Second  // timeout for all requests that are needed to get the keys of a provider
	keysHold      = time.Hour        // until the keys are requested again
	keysKept      = 24 * time.Hour   // while the provider is unreachable
	fetchPause    = 10 * time.Second // minimum time between two attempts, no matter which tokens arrive
	documentMax   = 512 << 10        // bytes of a response
	keysMax       = 100              // of one provider
	providersHeld = 200
)

// errUnreachable means that the keys of a provider are currently unavailable.
var errUnreachable = errors.New("the provider's keys cannot be had now")

// algorithms returns the accepted signature algorithms. None of them uses a shared secret.
func algorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA}
}

// providers caches the keys of identity providers. It sends requests only to their registered hosts.
type providers struct {
	authorities *x509.CertPool
	proxy       func(*http.Request) (*url.URL, error)
	now         func() time.Time
	log         *slog.Logger
	flight      singleflight.Group
	mu          sync.Mutex
	m           map[string]held
}

// held is the cached state of a provider. If a request fails, the previous values stay.
type held struct {
	about about
	keys  []jose.JSONWebKey
	read  time.Time // when about and keys were received
	err   error     // of the last attempt
	at    time.Time // time of the last attempt
}

// has reports whether the provider has a key with an ID; "": any key.
func (h *held) has(id string) bool {
	return slices.ContainsFunc(h.keys, func(k jose.JSONWebKey) bool { return id == "" || k.KeyID == id })
}

// about is the metadata that a provider publishes.
type about struct {
	Issuer   string   `json:"issuer"`
	Keys     string   `json:"jwks_uri"`
	SignIn   string   `json:"authorization_endpoint"`
	Tokens   string   `json:"token_endpoint"`
	UserInfo string   `json:"userinfo_endpoint"`
	Secrets  []string `json:"token_endpoint_auth_methods_supported"`
}

func newProviders(cfg Config) *providers {
	if cfg.Proxy == nil {
		cfg.Proxy = http.ProxyFromEnvironment
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &providers{authorities: cfg.Authorities, proxy: cfg.Proxy, now: cfg.Now, log: cfg.Logger, m: make(map[string]held)}
}

// verify checks that a provider signed a token, and decodes its claims.
func (p *providers) verify(ctx context.Context, of *iam.Provider, token *jwt.JSONWebToken, into any) error {
	if len(token.Headers) != 1 {
		return errors.New("the token must have one signature")
	}
	id := token.Headers[0].KeyID
	is := p.know(ctx, of, id)
	if is.err != nil && !is.has(id) {
		return is.err
	}
	err := errors.New("the provider has no such key")
	for i := range is.keys {
		if k := &is.keys[i]; id == "" || k.KeyID == id {
			if err = token.Claims(k.Key, into); err == nil {
				return nil
			}
		}
	}
	return err
}

// know returns the cached state of a provider. It requests the state again if that is old or lacks the key with this
// ID; "": any key.
func (p *providers) know(ctx context.Context, of *iam.Provider, id string) held {
	name := of.URL + " " + strings.Join(slices.Concat(of.Thumbprints, of.Hosts), " ")
	p.mu.Lock()
	h, known := p.m[name]
	p.mu.Unlock()
	if now := p.now(); known && (now.Sub(h.at) < fetchPause || now.Sub(h.read) < keysHold && h.has(id)) {
		return h
	}
	// The caller may give up while others wait for the same result.
	done := p.flight.DoChan(name, func() (any, error) { return p.ask(name, of), nil })
	select {
	case r := <-done:
		return r.Val.(held)
	case <-ctx.Done():
		h.err = errUnreachable
		return h
	}
}

// ask requests the keys of a provider and caches them. If that fails, it caches the error and keeps the previous keys.
func (p *providers) ask(name string, of *iam.Provider) held {
	ctx, cancel := context.WithTimeout(context.Background(), fetchMax)
	defer cancel()
	h := held{}
	err := p.fetch(ctx, of, &h)
	h.at = p.now()
	h.read = h.at
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		if h = (held{at: h.at}); h.at.Sub(p.m[name].read) < keysKept {
			h.about, h.keys, h.read = p.m[name].about, p.m[name].keys, p.m[name].read
		}
		h.err = errUnreachable
		p.log.Warn("cannot read the keys of an identity provider", "provider", of.URL, "known", len(h.keys), "err", err)
	}
	for old := range p.m {
		if len(p.m) < providersHeld {
			break
		}
		delete(p.m, old)
	}
	p.m[name] = h
	return h
}

// client returns an HTTP client that connects only to the host of a URL, which must belong to the provider.
func (p *providers) client(of *iam.Provider, target string) (*http.Client, error) {
	issuer, issuerErr := url.Parse(of.URL)
	at, err := url.Parse(target)
	if err := cmp.Or(issuerErr, err); err != nil {
		return nil, err
	}
	named := slices.ContainsFunc(of.Hosts, func(host string) bool { return sameHost(at, &url.URL{Scheme: "https", Host: host}) })
	if !named && !sameHost(at, issuer) {
		return nil, fmt.Errorf("%q must be on the host that was registered, or use HTTPS and a host in the provider's tag %s",
			target, iam.HostsTag)
	}
	transport := &http.Transport{Proxy: p.proxy, TLSClientConfig: p.tlsFor(at.Hostname(), of.Thumbprints), MaxResponseHeaderBytes: 64 << 10, DisableKeepAlives: true}
	return &http.Client{Transport: transport, CheckRedirect: func(r *http.Request, via []*http.Request) error {
		if len(via) > 3 || !sameHost(r.URL, at) {
			return errors.New("it leads to another host")
		}
		return nil
	}}, nil
}

// fetch requests the metadata of a provider, and then its keys.
func (p *providers) fetch(ctx context.Context, of *iam.Provider, into *held) error {
	client, err := p.client(of, of.URL)
	if err != nil {
		return err
	}
	is := &into.about
	if err := get(ctx, client, strings.TrimSuffix(of.URL, "/")+"/.well-known/openid-configuration", is); err != nil {
		return err
	}
	if is.Issuer != of.URL {
		return fmt.Errorf("it calls itself %q", is.Issuer)
	}
	if client, err = p.client(of, is.Keys); err != nil {
		return err
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := get(ctx, client, is.Keys, &set); err != nil {
		return err
	}
	for _, text := range set.Keys {
		var k jose.JSONWebKey // unknown types of keys are ignored: RFC 7517, section 5
		if json.Unmarshal(text, &k) == nil && k.IsPublic() && k.Use != "enc" {
			into.keys = append(into.keys, k)
		}
	}
	if len(into.keys) == 0 || len(into.keys) > keysMax {
		return fmt.Errorf("it has %d keys to sign with, and must have 1 to %d", len(into.keys), keysMax)
	}
	return nil
}

func sameHost(a, b *url.URL) bool { return a.Scheme == b.Scheme && strings.EqualFold(a.Host, b.Host) }

func get(ctx context.Context, client *http.Client, from string, into any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	return read(client, r, into)
}

// read sends a request and decodes the JSON of its response.
func read(client *http.Client, r *http.Request, into any) error {
	from := r.URL.Redacted()
	answer, err := client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(answer.Body, 300)) // the provider was registered by an administrator
		return fmt.Errorf("%s answers %s %q", from, answer.Status, why)
	}
	b, err := io.ReadAll(io.LimitReader(answer.Body, documentMax+1))
	if err != nil {
		return err
	}
	if len(b) > documentMax {
		return fmt.Errorf("%s returns more than %d bytes", from, documentMax)
	}
	if err := json.Unmarshal(b, into); err != nil {
		return fmt.Errorf("%s: %w", from, err)
	}
	return nil
}

// tlsFor accepts certificates that the CAs have signed. It also accepts those with a registered thumbprint in their
// chain.
func (p *providers) tlsFor(host string, thumbprints []string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true, // VerifyConnection does the verification
		VerifyConnection: func(c tls.ConnectionState) error {
			opts := x509.VerifyOptions{DNSName: cmp.Or(c.ServerName, host), // a proxy has its own name; an IP address has none
				Roots: p.authorities, Intermediates: x509.NewCertPool()}
			for _, cert := range c.PeerCertificates[1:] {
				opts.Intermediates.AddCert(cert)
			}
			_, err := c.PeerCertificates[0].Verify(opts)
			if err == nil {
				return nil
			}
			for _, cert := range c.PeerCertificates {
				sum := sha1.Sum(cert.Raw)
				if !slices.ContainsFunc(thumbprints, func(t string) bool { return strings.EqualFold(t, hex.EncodeToString(sum[:])) }) {
					continue
				}
				opts.Roots = x509.NewCertPool()
				opts.Roots.AddCert(cert)
				if _, err := c.PeerCertificates[0].Verify(opts); err == nil {
					return nil
				}
			}
			return err
		}}
}
