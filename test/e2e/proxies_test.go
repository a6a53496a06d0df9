//go:build e2e

package e2e

import (
	"bytes"
	"context"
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
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// documented is a page's only code block of the language.
func documented(t *testing.T, page, language string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot(), "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(text, -1)
	if len(blocks) != 1 {
		t.Fatalf("docs/%s has %d blocks for %s", page, len(blocks), language)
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

// TestProxies runs nginx and Caddy with what docs/configuration.md says, and sends them what proxies like to change:
// odd paths, headers with underscores, large bodies, chunked signatures.
func TestProxies(t *testing.T) {
	e := anyServer(t)
	cert, key, pool := selfSigned(t, t.TempDir())
	for name, configure := range map[string]func(dir, addr string) []string{
		"nginx": func(dir, addr string) []string {
			site := replaced(t, documented(t, "configuration.md", "nginx"), "listen 443 ssl", "listen "+addr+" ssl", "127.0.0.1:9000", e.host, "/etc/ssl/s3.crt", cert, "/etc/ssl/s3.key", key)
			file := filepath.Join(dir, "nginx.conf")
			text := "daemon off;\nmaster_process off;\npid " + dir + "/pid;\nerror_log stderr;\nevents {}\nhttp {\naccess_log off;\n"
			for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
				text += kind + "_temp_path " + dir + "/" + kind + ";\n"
			}
			if err := os.WriteFile(file, []byte(text+site+"}\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			return []string{tool(t, "nginx", []string{"-v"}, "nginx", "/usr/sbin/nginx"), "-c", file, "-p", dir, "-e", "stderr"}
		},
		"Caddy": func(dir, addr string) []string {
			site := replaced(t, documented(t, "configuration.md", "caddy"), "s3.example.com {", "https://"+addr+" {\n    tls "+cert+" "+key, "127.0.0.1:9000", e.host)
			file := filepath.Join(dir, "Caddyfile")
			if err := os.WriteFile(file, []byte("{\n    admin off\n    auto_https off\n}\n"+site), 0o600); err != nil {
				t.Fatal(err)
			}
			return []string{tool(t, "caddy", []string{"version"}, "caddy"), "run", "--config", file, "--adapter", "caddyfile"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, addr := t.TempDir(), freePorts(t, 1)[0]
			args := configure(dir, addr)
			ctx, cancel := context.WithCancel(context.Background())
			var log bytes.Buffer
			cmd := exec.CommandContext(ctx, args[0], args[1:]...)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir)
			cmd.Stdout, cmd.Stderr = &log, &log
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				cancel()
				cmd.Wait()
				if t.Failed() {
					t.Logf("%s", log.Bytes())
				}
			}()
			waitPort(t, addr)
			throughProxy(t, addr, e, httpsClient(pool))
		})
	}
}

func throughProxy(t *testing.T, addr string, e endpoint, client *http.Client) {
	c := s3.NewFromConfig(aws.Config{Region: region, Credentials: credentials.NewStaticCredentialsProvider(e.access, e.secret, ""), HTTPClient: client},
		func(o *s3.Options) { o.BaseEndpoint, o.UsePathStyle = aws.String("https://"+addr), true })
	bucket := newBucket(t, e)
	for i, key := range []string{"plain", "a//b", "/leading", "trailing/", "a/./b", "a/../b", "..", "a%2Fb", "50%", "a+b c", "ü/日本", "q?x=1&y", "back\\slash", "semi;colon", "#"} {
		body := noiseBytes(uint64(i), int64(1000*i))
		if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body), Metadata: map[string]string{"a_b": "c"}}); err != nil {
			t.Errorf("put %q: %v", key, err)
			continue
		}
		wantObject(t, c, bucket, key, body)
	}
	if keys, _ := listKeys(t, c, &s3.ListObjectsV2Input{Bucket: &bucket}); len(keys) != 15 {
		t.Errorf("%d keys: %q", len(keys), keys)
	}
	big := noiseBytes(99, 20<<20)
	if _, err := transfermanager.New(c).UploadObject(t.Context(), &transfermanager.UploadObjectInput{Bucket: &bucket, Key: aws.String("big"), Body: bytes.NewReader(big)}); err != nil {
		t.Fatal(err)
	}
	wantObject(t, c, bucket, "big", big)
	link, err := s3.NewPresignClient(c).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: aws.String("a//b")})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Get(link.URL)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("presigned: %s", resp.Status)
	}
}
