package kms

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"cairn/storage/base/errs"
)

// ExternalService is a transit engine of Vault or OpenBao, or a service with the KMS API of
// AWS.
type ExternalService struct {
	Name      string `json:"name"`
	Kind      string `json:"kind"` // vault or aws
	URL       string `json:"url"`
	Mount     string `json:"mount,omitempty"`     // of a transit engine
	Namespace string `json:"namespace,omitempty"` // of Vault
	Region    string `json:"region,omitempty"`    // of AWS
	CA        string `json:"ca,omitempty"`        // PEM of the CA that signed its certificate; "": the CAs of the system
	// Secrets are token; or role-id and secret-id; or access-key, secret-key and optionally session-token.
	Secrets map[string]string `json:"-"`
}

// Wrapper is the client of a key service. Calls end with their context. Errors are of package errs. NotFound,
// AccessDenied and InvalidState mean that the service responds and rejects the request. Corrupt means that it cannot
// decrypt the text. All others mean that it is unavailable.
type Wrapper interface {
	// Wrap encrypts a text of at most 32 bytes with a key of the service.
	Wrap(ctx context.Context, key string, text []byte) ([]byte, error)
	Unwrap(ctx context.Context, key string, sealed []byte) ([]byte, error)
}

const (
	askMax    = 5 * time.Second // timeout for a request to a key service
	askPause  = time.Second     // after a request without a response, further ones fail immediately for this time
	askQuick  = time.Second     // a failure within this time concerns one key and not the service
	askingMax = 32              // concurrent requests to one service
	awayMax   = 1000            // failures that are remembered
)

// externalClients sends requests to key services. A service that is slow or down delays a request by at most askMax,
// and most requests not at all. It does not delay requests for keys in other services. A key that its service cannot
// use does not affect other keys there.
type externalClients struct {
	open   func(*ExternalService) (Wrapper, error)
	flight singleflight.Group
	mu     sync.Mutex
	asking map[string]chan struct{} // by service
	away   map[place]awayRow
	opened map[string]*client // by service
}

// place identifies a key of a service. Without a key, it is the service itself.
type place struct{ service, key string }

type awayRow struct {
	until time.Time
	err   error
}

func newExternalClients(cfg Config) externalClients {
	return externalClients{open: cfg.Open, asking: map[string]chan struct{}{}, away: map[place]awayRow{}, opened: map[string]*client{}}
}

// turns returns the semaphore that limits concurrent requests to a service. There are at most servicesMax of them.
func (o *externalClients) turns(service string) chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.asking[service] == nil {
		o.asking[service] = make(chan struct{}, askingMax)
	}
	return o.asking[service]
}

// client is the client of a key service. It is reused until the service is added again, because it may have logged in:
// each login creates a token that the service stores.
type client struct {
	Wrapper
	name   string
	sealed string // the credentials of this client, as stored in the row
}

// client returns the client of a service. It creates one if there is none with these credentials.
func (o *externalClients) client(row *serviceRow) (*client, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c := o.opened[row.Name]; c != nil && c.sealed == string(row.Sealed) {
		return c, nil
	}
	w, err := o.open(&row.ExternalService)
	if err != nil {
		return nil, err
	}
	c := &client{w, row.Name, string(row.Sealed)}
	o.opened[row.Name] = c
	return c, nil
}

func (s *Service) client(ctx context.Context, name string) (*client, error) {
	ring, err := s.ringKey(ctx)
	if err != nil {
		return nil, err
	}
	return remember(ctx, s, what{'s', 0, name}, func(t *tx) (*serviceRow, error) { return get[serviceRow](t, serviceKey(name)) },
		func(_ context.Context, row *serviceRow) (*client, error) {
			if row == nil || s.external.open == nil {
				return nil, refuse(KeyUnavailable, "The key service %s was taken away", name)
			}
			text, err := ring.Open(row.Sealed, servicePurpose(name))
			if err == nil {
				err = json.Unmarshal(text, &row.Secrets)
			}
			if err != nil {
				return nil, errs.Wrap(errs.Corrupt, "kms", name, err)
			}
			return s.external.client(row)
		})
}

func servicePurpose(name string) string { return "kms service " + name }

// asked is a key and its form encrypted by a key service.
type asked struct {
	key secret
	ref []byte
}

// wrapped returns a key that was generated here, together with its form encrypted by the key service. It seals
// envelopes for rememberFor, or until the master key is rotated.
func (s *Service) wrapped(ctx context.Context, m *master) (*secret, []byte, error) {
	a, err := s.ask(ctx, m, what{'w', uint64(m.row.Rotated.UnixNano()), m.id}, func(ctx context.Context, c *client) (a asked, err error) {
		rand.Read(a.key[:]) // never fails
		a.ref, err = c.Wrap(ctx, m.row.Remote, a.key[:])
		if err == nil && (len(a.ref) == 0 || len(a.ref) > refBytesMax) {
			err = errs.Newf(errs.Other, "kms", c.name, "it returns a sealed key of %d bytes", len(a.ref))
		}
		if err != nil {
			return a, err
		}
		// Data sealed with a key that the service does not decrypt again would be lost.
		text, err := c.Unwrap(ctx, m.row.Remote, a.ref)
		if err == nil && string(text) != string(a.key[:]) {
			err = errs.New(errs.Other, "kms", c.name, "it opens something else than it has sealed")
		}
		return a, err
	})
	if err != nil {
		return nil, nil, err
	}
	return &a.key, a.ref, nil
}

// unwrapped returns the key for a reference that wrapped has returned.
func (s *Service) unwrapped(ctx context.Context, m *master, ref []byte) (*secret, error) {
	sum := sha256.Sum256(ref)
	a, err := s.ask(ctx, m, what{'u', 0, m.id + string(sum[:])}, func(ctx context.Context, c *client) (a asked, err error) {
		text, err := c.Unwrap(ctx, m.row.Remote, ref)
		if err == nil && len(text) != len(a.key) {
			err = errs.Newf(errs.Other, "kms", c.name, "it returns a key of %d bytes", len(text))
		}
		if err == nil {
			a.key = secret(text)
		}
		return a, err
	})
	if err != nil {
		return nil, err
	}
	return &a.key, nil
}

// ask returns a remembered result or calls the key service. Concurrent calls for the same result share one request.
func (s *Service) ask(ctx context.Context, m *master, w what, fn func(context.Context, *client) (asked, error)) (*asked, error) {
	if k := s.memory.get(w); k != nil && time.Now().Before(k.until) {
		return k.value.(*asked), nil
	}
	c, err := s.client(ctx, m.row.Service)
	if err != nil {
		return nil, err
	}
	if err := s.external.isAway(place{c.name, m.row.Remote}); err != nil {
		return nil, unanswered(m, err)
	}
	answer := s.external.flight.DoChan(fmt.Sprint(w), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askMax) // other callers may be waiting for it, too
		defer cancel()
		turns := s.external.turns(c.name)
		select {
		case turns <- struct{}{}:
			defer func() { <-turns }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		began := time.Now()
		a, err := fn(ctx, c)
		s.external.answered(place{c.name, m.row.Remote}, time.Since(began), err)
		if err != nil {
			return nil, err
		}
		s.memory.put(w, &kept{value: &a, until: time.Now().Add(rememberFor)})
		return &a, nil
	})
	select {
	case r := <-answer:
		if r.Err != nil {
			s.cfg.Logger.Warn("request to key service failed", "service", c.name, "key", m.row.Remote, "err", r.Err)
			return nil, unanswered(m, r.Err)
		}
		return r.Val.(*asked), nil
	case <-ctx.Done():
		return nil, unanswered(m, ctx.Err())
	}
}

// CheckService asks the external service of a key whether it still accepts the key, which remembered results would
// hide for minutes. It returns nil for the store's own keys.
func (s *Service) CheckService(ctx context.Context, arn string) error {
	m, err := s.master(ctx, "", arn)
	if err != nil || m.row.Service == "" {
		return err
	}
	c, err := s.client(ctx, m.row.Service)
	if err != nil {
		return err
	}
	if err := try(ctx, c, m.row.Remote); err != nil {
		return unanswered(m, err)
	}
	return nil
}

// isRefusal reports whether the service responded and rejected the request.
func isRefusal(err error) bool {
	switch errs.KindOf(err) {
	case errs.NotFound, errs.AccessDenied, errs.InvalidState, errs.Corrupt:
		return true
	}
	return false
}

func unanswered(m *master, err error) error {
	switch {
	case errs.Is(err, errs.Corrupt):
		return refusal(InvalidCiphertext, err, "The key service of %s can't open the envelope", m.arn)
	case isRefusal(err):
		return refusal(InvalidState, err, "The key service of %s refuses its key", m.arn)
	}
	return refusal(DependencyTimeout, err, "The key service of %s does not respond", m.arn)
}

func (o *externalClients) isAway(at place) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range [...]place{at, {service: at.service}} {
		if a := o.away[p]; time.Now().Before(a.until) {
			return a.err
		}
	}
	return nil
}

// answered records the result of a request to a key service and how long it took.
func (o *externalClients) answered(at place, took time.Duration, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil || isRefusal(err) || errors.Is(err, context.Canceled) {
		delete(o.away, at)
		delete(o.away, place{service: at.service})
		return
	}
	if took >= askQuick {
		at.key = ""
	}
	now := time.Now()
	if len(o.away) >= awayMax {
		maps.DeleteFunc(o.away, func(_ place, a awayRow) bool { return !now.Before(a.until) })
	}
	o.away[at] = awayRow{now.Add(askPause), err}
}
