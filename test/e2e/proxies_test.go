//go:build e2e

package e2e

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// documented is a page's only code block of the language that contains a text.
func documented(t *testing.T, page, language, containing string) string {
	t.Helper()
	text, err := os.ReadFile(testkit.RepoPath("docs", page))
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(text, -1)
	blocks = slices.DeleteFunc(blocks, func(m [][]byte) bool { return !strings.Contains(string(m[1]), containing) })
	if len(blocks) != 1 {
		t.Fatalf("docs/%s has %d blocks for %s with %q, want one", page, len(blocks), language, containing)
	}
	return string(blocks[0][1])
}

// selfSigned writes a certificate for 127.0.0.1 and its key into dir.
func selfSigned(t *testing.T, dir string) (cert, key string, pool *x509.CertPool) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "s3"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	cert, key, pool = filepath.Join(dir, "s3.crt"), filepath.Join(dir, "s3.key"), x509.NewCertPool()
	pair := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	pool.AppendCertsFromPEM(pair)
	for path, data := range map[string][]byte{cert: pair, key: pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: secret})} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key, pool
}

func httpsClient(pool *x509.CertPool) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}}
}

// replaced swaps what a reader of the documentation would: each must be there.
func replaced(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("the documented configuration has no %q:\n%s", pairs[i], text)
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

// nginxCommand writes a configuration with one site into dir, and returns the command that runs it.
func nginxCommand(t *testing.T, dir, site string) []string {
	t.Helper()
	text := "daemon off;\nmaster_process off;\npid " + dir + "/pid;\nerror_log stderr;\nevents {}\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path " + dir + "/" + kind + ";\n"
	}
	path := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(path, []byte(text+site+"}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{tool(t, "nginx", []string{"-v"}, "nginx", "/usr/sbin/nginx"), "-c", path, "-p", dir, "-e", "stderr"}
}

// proxyCommand writes the manual's configuration of a proxy into dir, and returns the command that runs it.
func proxyCommand(t *testing.T, name, dir, addr, backend, cert, key string) []string {
	t.Helper()
	write := func(file, text string) string {
		path := filepath.Join(dir, file)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	site := replaced(t, documented(t, "guides/tls-and-proxies.md", name, "s3."), "127.0.0.1:9000", backend)
	switch name {
	case "nginx":
		return nginxCommand(t, dir, replaced(t, site, "listen 443 ssl", "listen "+addr+" ssl", "/etc/ssl/s3.crt", cert, "/etc/ssl/s3.key", key))
	case "caddy":
		text := "{\n    admin off\n    auto_https off\n}\n" + replaced(t, site, "s3.example.com {", "https://"+addr+" {\n    bind 127.0.0.1\n    tls "+cert+" "+key)
		return []string{tool(t, name, []string{"version"}, name), "run", "--config", write("Caddyfile", text), "--adapter", "caddyfile"}
	}
	text := replaced(t, site, ":443", addr, "/etc/ssl/s3.pem", write("s3.pem", command(t, nil, dir, "cat", cert, key)))
	return []string{tool(t, name, []string{"-v"}, name, "/usr/sbin/haproxy"), "-db", "-n", "200", "-f", write("haproxy.cfg", text)}
}

// startProxy runs a proxy until the test ends, and returns its address.
func startProxy(t *testing.T, name, backend, cert, key string) string {
	t.Helper()
	dir, addr := t.TempDir(), freePorts(t, 1)[0]
	args := proxyCommand(t, name, dir, addr, backend, cert, key)
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // it was killed
		if t.Failed() {
			t.Logf("%.5000s", log.Bytes())
		}
	})
	waitPort(t, addr)
	return addr
}

// eachProxy runs a test against cairn's own TLS, as the proxy "direct", and through each proxy of the manual.
func eachProxy(t *testing.T, test func(t *testing.T, proxy string, e endpoint, cert string, pool *x509.CertPool)) {
	cert, key, pool := selfSigned(t, t.TempDir())
	t.Run("direct", func(t *testing.T) {
		test(t, "direct", start(t, "--tls-cert", cert, "--tls-key", key).endpoint, cert, pool)
	})
	p := start(t, "--trusted-proxies", "127.0.0.1")
	for _, name := range []string{"nginx", "caddy", "haproxy"} {
		t.Run(name, func(t *testing.T) {
			test(t, name, endpoint{startProxy(t, name, p.host, cert, key), p.access, p.secret}, cert, pool)
		})
	}
}

// TestProxies expects the same results with and without a proxy, except for the differences that the manual states.
func TestProxies(t *testing.T) {
	t.Parallel()
	eachProxy(t, func(t *testing.T, proxy string, e endpoint, _ string, pool *x509.CertPool) {
		c := newProxyClient(t, proxy, e, pool)
		t.Run("keys", c.keys)
		t.Run("metadata", c.metadata)
		t.Run("encoded object", c.encodedObject)
		t.Run("location", c.location)
		t.Run("failed uploads", c.failedUploads)
		t.Run("client address", c.clientAddress)
	})
}

// TestProgramsThroughProxies uses aws-cli, rclone and boto3.
func TestProgramsThroughProxies(t *testing.T) {
	tier.Release(t)
	cli, rclone := awsTool(t), tool(t, "rclone", []string{"version"}, "rclone")
	eachProxy(t, func(t *testing.T, proxy string, e endpoint, cert string, pool *x509.CertPool) {
		copiesFiles(t, e, cli, cert, httpsClient(pool), "s3://aws-"+proxy)
		dir := t.TempDir()
		writeTree(t, filepath.Join(dir, "tree"))
		env := append(rcloneEnv(t, e, dir), "RCLONE_CONFIG_CAIRN_ENDPOINT=https://"+e.host, "RCLONE_CA_CERT="+cert)
		command(t, env, dir, rclone, "sync", "tree", "cairn:"+proxy)
		command(t, env, dir, rclone, "check", "--download", "tree", "cairn:"+proxy)
		command(t, append(e.env(), "AWS_CA_BUNDLE="+cert), "scripts", pythonWithBoto3(t), "boto3_proxy.py", "https://"+e.host, proxy)
	})
}
