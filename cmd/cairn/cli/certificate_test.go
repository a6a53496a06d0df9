package cli

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
)

// TestCertifiedName: with a certificate for a name, the commands show and use that name. The server is asked on this
// machine, wherever the name leads.
func TestCertifiedName(t *testing.T) {
	for _, c := range []struct {
		names []string
		ips   []net.IP
		want  string
	}{
		{[]string{"*.s3.example.invalid", "s3.example.invalid"}, nil, "s3.example.invalid"},
		{[]string{"s3.example.invalid"}, []net.IP{net.IPv4(127, 0, 0, 1)}, "127.0.0.1"},
		{nil, []net.IP{net.IPv4(10, 0, 0, 1)}, "10.0.0.1"},
	} {
		dir := t.TempDir()
		keys, _, err := config.EnsureCredentials(dir)
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewUnstartedServer(&store{t: t, keys: keys, held: map[string]string{}})
		certificate, file := selfSigned(t, c.names, c.ips)
		server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
		server.StartTLS()
		defer server.Close()
		_, port, err := net.SplitHostPort(server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		want := "https://" + c.want + ":" + port
		for _, command := range []string{"try", "credentials"} {
			args := []string{command, "--data-dir", dir, "--listen", ":" + port, "--tls-cert", file}
			if command == "credentials" {
				args = append(args, "--tls-key", file)
			}
			if code, out, errOut := run(t, Deps{}, args...); code != ExitOK || !strings.Contains(out, want) {
				t.Errorf("%s with a certificate for %v %v: exit %d, want %s\n%s%s", command, c.names, c.ips, code, want, out, errOut)
			}
		}
	}
}

func selfSigned(t *testing.T, names []string, ips []net.IP) (tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), DNSNames: names, IPAddresses: ips}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "s3.crt")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, file
}
