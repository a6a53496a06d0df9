package cli

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strings"
)

// pinnedTLS returns settings that trust only the first certificate in ca (PEM), if err says that the server has
// presented exactly this one under another name. Otherwise, it returns nil. A Job in Kubernetes has the server's
// certificate, but reaches it by an internal name that no public authority certifies.
func pinnedTLS(ca string, err error) *tls.Config {
	mismatch, ok := errors.AsType[x509.HostnameError](err)
	first, _ := pem.Decode([]byte(ca))
	if !ok || first == nil || !bytes.Equal(first.Bytes, mismatch.Certificate.Raw) || len(mismatch.Certificate.DNSNames) == 0 {
		return nil
	}
	roots := x509.NewCertPool()
	roots.AddCert(mismatch.Certificate)
	return &tls.Config{RootCAs: roots, ServerName: strings.Replace(mismatch.Certificate.DNSNames[0], "*", "s3", 1),
		// A self-signed certificate can also be an authority, and those that it has signed need the right name.
		VerifyConnection: func(c tls.ConnectionState) error {
			if !c.PeerCertificates[0].Equal(mismatch.Certificate) {
				return mismatch
			}
			return nil
		}}
}
