package cli

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/test/testkit"
)

func TestOnlyTheServersOwnCertificateIsTrustedUnderAnotherName(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	d := Deps{Now: time.Now, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}}
	encode := func(der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	own := server.Certificate().Raw
	other := slices.Clone(own)
	other[len(other)-1]++ // another certificate of the key that has signed the server's
	for ca, want := range map[string]bool{encode(own): true, encode(own) + encode(other): true, encode(other): false, "": false} {
		if _, _, err := openS3(t.Context(), d, "https://cairn-admin:9000", ca, sigv4.Keys{}); (err == nil) != want {
			t.Errorf("want success: %v, got %v with\n%s", want, err, ca)
		}
	}
}

func TestCertificatesOfAnAuthorityNeedTheRightName(t *testing.T) {
	authority := httptest.NewTLSServer(http.NotFoundHandler())
	defer authority.Close()
	root, key := authority.Certificate(), authority.TLS.Certificates[0].PrivateKey
	signed, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{DNSNames: root.DNSNames, NotBefore: root.NotBefore, NotAfter: root.NotAfter}, root, root.PublicKey, key)
	testkit.Must(t, err)
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{signed}, PrivateKey: key}}}
	server.StartTLS()
	defer server.Close()
	d := Deps{Now: time.Now, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}}
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Raw}))
	for host, want := range map[string]bool{root.DNSNames[0]: true, "other.test": false} {
		if _, _, err := openS3(t.Context(), d, "https://"+host, ca, sigv4.Keys{}); (err == nil) != want {
			t.Errorf("%s: want success: %v, got %v", host, want, err)
		}
	}
	if conn, err := tls.Dial("tcp", server.Listener.Addr().String(), pinnedTLS(ca, x509.HostnameError{Certificate: root})); err == nil {
		conn.Close()
		t.Error("want a later connection to accept only the pinned certificate, not one that it has signed")
	}
}
