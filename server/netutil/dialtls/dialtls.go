// Package dialtls configures TLS for connections to event targets, in the same way for all kinds.
package dialtls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"cairn/storage/base/textfile"
)

// Config contains the trusted authorities and the client's certificate. The zero value trusts the system's authorities
// and has no client certificate.
type Config struct {
	CAFile string // PEM: trust certificates of these authorities, and no others
	CAPEM  string // the same by value; both may be given

	CertFile, KeyFile string // PEM: the client's certificate and key, read again for every connection, so that they can be renewed
	CertPEM, KeyPEM   string // the same by value, instead of the files

	ServerName string // expected in the server's certificate; default: the host that is dialed
	Insecure   bool   // trust any certificate: an attacker between the two sides can read and change everything
}

// Validate reports contradictory settings. It reads no files.
func (c *Config) Validate() error {
	switch {
	case (c.CertFile == "") != (c.KeyFile == ""):
		return errors.New("TLS: give both the certificate's file and the key's, or neither")
	case (c.CertPEM == "") != (c.KeyPEM == ""):
		return errors.New("TLS: give both the certificate and the key, or neither")
	case c.CertFile != "" && c.CertPEM != "":
		return errors.New("TLS: give the certificate and the key as files or by value, not both")
	case c.Insecure && (c.CAFile != "" || c.CAPEM != ""):
		return errors.New("TLS: a connection that believes any certificate needs no authority: remove one of the two")
	}
	return nil
}

// Client returns the configuration for a client library. It reads the files, so it fails if a file is missing or has no
// usable contents.
func (c *Config) Client() (*tls.Config, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: c.ServerName, InsecureSkipVerify: c.Insecure}
	if c.CAFile != "" || c.CAPEM != "" {
		conf.RootCAs = x509.NewCertPool()
	}
	if c.CAFile != "" {
		pem, err := textfile.ReadPEM(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("TLS: the authorities' certificates: %w", err)
		}
		if !conf.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("TLS: %s holds no certificate in PEM", c.CAFile)
		}
	}
	if c.CAPEM != "" && !conf.RootCAs.AppendCertsFromPEM([]byte(c.CAPEM)) {
		return nil, errors.New("TLS: the authorities' certificates are not PEM")
	}
	if c.CertFile != "" || c.CertPEM != "" {
		if _, err := c.pair(); err != nil {
			return nil, err
		}
		own := *c
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own.pair() }
	}
	return conf, nil
}

// Dialer returns a function that opens connections, without TLS if conf is nil. The server's certificate must name the
// host of the address, unless conf has a ServerName.
func Dialer(conf *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	if conf == nil {
		return new(net.Dialer).DialContext
	}
	return (&tls.Dialer{Config: conf}).DialContext
}

func (c *Config) pair() (*tls.Certificate, error) {
	chain, key := []byte(c.CertPEM), []byte(c.KeyPEM)
	var err error
	if c.CertFile != "" {
		if chain, err = textfile.ReadPEM(c.CertFile); err == nil {
			key, err = textfile.ReadPEM(c.KeyFile)
		}
	}
	var cert tls.Certificate
	if err == nil {
		cert, err = tls.X509KeyPair(chain, key)
	}
	if err != nil {
		return nil, fmt.Errorf("TLS: our certificate: %w", err)
	}
	return &cert, nil
}
