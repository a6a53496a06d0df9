package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"strings"

	"cairn/storage/base/textfile"
)

// leafOf returns the server's certificate, nil if it cannot be read: the commands then use the server's address.
func leafOf(file string) *x509.Certificate {
	if file == "" {
		return nil
	}
	text, err := textfile.ReadPEM(file)
	if err != nil {
		return nil
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if leaf, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			return leaf
		}
	}
	return nil
}

// certifiedName returns the host that clients use for a server with this certificate: host if the certificate is valid
// for it, otherwise its first name without a wildcard.
func certifiedName(leaf *x509.Certificate, host string) string {
	if leaf == nil || leaf.VerifyHostname(host) == nil {
		return host
	}
	for _, name := range leaf.DNSNames {
		if !strings.HasPrefix(name, "*") {
			return name
		}
	}
	for _, ip := range leaf.IPAddresses {
		return ip.String()
	}
	return host
}

// directClient asks the server that listens at addr on this machine, whatever the host in a URL resolves to, and
// accepts its own certificate even if this machine does not know who signed it.
func directClient(addr string, leaf *x509.Certificate) *http.Client {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AddCert(leaf)
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		},
		TLSClientConfig: &tls.Config{RootCAs: roots},
	}}
}
