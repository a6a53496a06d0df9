// Package tlsreload serves a certificate from files, and loads new ones when the files change,
// without a restart.
package tlsreload

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"cairn/storage/base/textfile"
	"cairn/storage/base/worker"
)

// Pair is a certificate and its key in two PEM files.
//
// It reads the files at regular intervals and compares their contents. This detects renames, symbolic links replaced by
// certificate managers and mounted secrets alike, and costs almost nothing. If a new pair does not match (because only
// one of the files has been written yet), cannot be parsed or has expired, Pair continues to serve the last valid one
// until the files are valid.
type Pair struct {
	certPath, keyPath string
	logger            *slog.Logger
	now               func() time.Time
	current           atomic.Pointer[loaded]
}

type loaded struct {
	certPEM, keyPEM []byte
	cert            tls.Certificate
}

// Load reads the pair. The files must be valid at the start. A nil logger logs nothing.
func Load(certPath, keyPath string, logger *slog.Logger) (*Pair, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	p := &Pair{certPath: certPath, keyPath: keyPath, logger: logger, now: time.Now}
	if _, err := p.Reload(); err != nil {
		return nil, err
	}
	return p, nil
}

// Config returns a TLS configuration for a server that uses the pair.
func (p *Pair) Config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &p.current.Load().cert, nil
		},
	}
}

// Leaf returns the certificate that is currently served.
func (p *Pair) Leaf() *x509.Certificate { return p.current.Load().cert.Leaf }

// Watch checks the files at every interval until ctx ends.
func (p *Pair) Watch(ctx context.Context, interval time.Duration) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	last := ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		changed, err := p.Reload()
		worker.Report(ctx, err)
		switch {
		case err != nil && err.Error() != last:
			last = err.Error()
			p.logger.Error("failed to reload certificate, using the previous one", "error", err)
		case err == nil && changed:
			last = ""
			p.logger.Info("certificate reloaded", "file", p.certPath, "until", p.Leaf().NotAfter)
		case err == nil:
			last = ""
		}
	}
}

// valid reports whether clients accept a certificate at this time.
func (p *Pair) valid(leaf *x509.Certificate) bool {
	now := p.now()
	return !now.Before(leaf.NotBefore) && !now.After(leaf.NotAfter)
}

// Reload reads the files now. changed reports whether a different certificate is served afterwards.
func (p *Pair) Reload() (changed bool, err error) {
	certPEM, err1 := textfile.ReadPEM(p.certPath)
	keyPEM, err2 := textfile.ReadPEM(p.keyPath)
	if err := errors.Join(err1, err2); err != nil {
		return false, fmt.Errorf("certificate: %w", err)
	}
	old := p.current.Load()
	if old != nil && bytes.Equal(old.certPEM, certPEM) && bytes.Equal(old.keyPEM, keyPEM) {
		return false, nil
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		if bytes.Contains(keyPEM, []byte("ENCRYPTED")) {
			err = errors.New("the key is protected with a password, which cairn does not have: openssl pkey -in KEY -out NEW writes it without one")
		}
		return false, fmt.Errorf("certificate %s and key %s: %w", p.certPath, p.keyPath, err)
	}
	if old != nil && !p.valid(cert.Leaf) && p.valid(old.cert.Leaf) {
		return false, fmt.Errorf("certificate %s is valid from %s to %s only: replace it", p.certPath, cert.Leaf.NotBefore.Format(time.RFC3339), cert.Leaf.NotAfter.Format(time.RFC3339))
	}
	if p.now().After(cert.Leaf.NotAfter) {
		p.logger.Warn("certificate has expired", "file", p.certPath, "since", cert.Leaf.NotAfter)
	}
	p.current.Store(&loaded{certPEM, keyPEM, cert})
	return true, nil
}
