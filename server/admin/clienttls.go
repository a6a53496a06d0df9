package admin

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"cairn/storage/base/textfile"
)

// ClientTLS returns the settings for an admin address at host. They accept a certificate for that host from the
// authorities in caFile, or from the system's if it is "". They also accept exactly the first certificate in certFile,
// whatever its names and dates: it is the store's own, which commands and peers reach by internal addresses.
//
// Each connection reads the files again, because certificates are renewed.
func ClientTLS(host, caFile, certFile string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(c tls.ConnectionState) error {
		leaf := c.PeerCertificates[0]
		if certFile != "" && bytes.Equal(leaf.Raw, firstCertificate(certFile)) {
			return nil
		}
		options := x509.VerifyOptions{DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range c.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		var err error
		if options.Roots, err = ReadAuthorities(caFile); err != nil {
			return err
		}
		_, err = leaf.Verify(options)
		return err
	}}
}

// ReadAuthorities reads the file of --admin-ca. It returns nil for "".
func ReadAuthorities(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	text, err := textfile.ReadPEM(file)
	if err != nil {
		return nil, &AddressError{fmt.Sprintf("cannot read --admin-ca: %v", err)}
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, &AddressError{fmt.Sprintf("%s contains no certificate: specify a PEM file with --admin-ca", file)}
	}
	return pool, nil
}

// firstCertificate returns nil if the file has none, or cannot be read.
func firstCertificate(file string) []byte {
	text, _ := textfile.ReadPEM(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			return block.Bytes
		}
	}
	return nil
}
