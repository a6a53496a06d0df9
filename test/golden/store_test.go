//go:build integration

package golden

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/config"
	"cairn/server/events/target/kinds"
	"cairn/server/recovery/backup"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/wait"
)

// keys are credentials. The zero value is an anonymous caller.
type keys struct{ access, secret string }

func rootKeys() keys  { return keys{"ROOTKEY", "root-secret-key"} }
func otherKeys() keys { return keys{"OTHERKEY", "other-secret-key"} } // of a second account

// patience only bounds a test that fails. No result depends on it.
const patience = time.Minute

// cairn runs a command line in this process, with the same parts as the binary.
func cairn(ctx context.Context, args ...string) (code int, stdout, stderr string) {
	var out, why strings.Builder
	code = cli.Run(ctx, args, cli.Deps{
		Version: "golden", Stdout: &out, Stderr: &why, Now: time.Now,
		Serve: func(ctx context.Context, cfg config.Config, _ *slog.Logger) error {
			s, err := server.New(cfg, server.Env{Version: "golden", Kinds: kinds.All()})
			if err != nil {
				return err
			}
			return s.Run(ctx)
		},
		VerifyOffline: server.VerifyOffline, RecoverOffline: server.RecoverOffline,
		RestoreMetadata: func(ctx context.Context, cfg config.Config, from *backup.Backup, wish backup.RestoreOptions,
			progress func(backup.Progress)) (backup.Restored, error) {
			return server.RestoreMetadata(ctx, cfg, server.Env{}, from, wish, progress)
		},
	})
	return code, out.String(), why.String()
}

// store is a real server on local ports.
type store struct {
	t         *testing.T
	dir       string
	s3, admin string // addresses
	client    *http.Client
	stop      func()
}

// startStore starts a server from a configuration file with some more lines.
func startStore(t *testing.T, more string) *store {
	t.Helper()
	s := &store{t: t, dir: t.TempDir(), s3: ports.Reserve(t), admin: ports.Reserve(t)}
	s.client = &http.Client{Transport: &http.Transport{}, Timeout: patience}
	root, other := rootKeys(), otherKeys()
	text := fmt.Sprintf(`data-dir: %q
listen: %s
admin-listen: %s
console-listen: "off"
reserve: 1MiB
root-access-key: %s
root-secret-key: %s
accounts:
  - {name: other, access_key: %s, secret_key: %s}
%s`, filepath.Join(s.dir, "data"), s.s3, s.admin, root.access, root.secret, other.access, other.secret, more)
	must(t, os.WriteFile(s.configFile(), []byte(text), 0o600))
	s.start()
	return s
}

func (s *store) configFile() string { return filepath.Join(s.dir, "cairn.yaml") }

// useExpiringCertificate configures TLS for S3, with a certificate that is valid for only one more day.
func (s *store) useExpiringCertificate() {
	s.t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	must(s.t, err)
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(0, 0, 1)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(s.t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(s.t, err)
	text, err := os.ReadFile(s.configFile())
	must(s.t, err)
	for name, block := range map[string]*pem.Block{"tls-cert": {Type: "CERTIFICATE", Bytes: cert}, "tls-key": {Type: "PRIVATE KEY", Bytes: key}} {
		path := filepath.Join(s.dir, name+".pem")
		must(s.t, os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
		text = fmt.Appendf(text, "\n%s: %q", name, path)
	}
	must(s.t, os.WriteFile(s.configFile(), text, 0o600))
}

func (s *store) start() {
	s.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if code, _, why := cairn(ctx, "server", "--config", s.configFile()); code != 0 {
			s.t.Errorf("cairn server: got exit code %d, want 0: %s", code, why)
		}
		cancel()
	}()
	s.stop = sync.OnceFunc(func() {
		s.client.CloseIdleConnections()
		cancel()
		<-ended
	})
	s.t.Cleanup(s.stop)
	ready := wait.Met(patience, func() bool {
		resp, err := s.client.Get("http://" + s.admin + "/health/ready")
		if err != nil {
			return ctx.Err() != nil
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	if !ready || ctx.Err() != nil {
		s.t.Fatal("the server did not become ready, want 200 from GET /health/ready")
	}
}

// response is an HTTP response that was read to its end.
type response struct {
	*http.Response
	text string
}

func (s *store) send(req *http.Request) response {
	s.t.Helper()
	resp, err := s.client.Do(req)
	must(s.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(s.t, err)
	return response{resp, string(text)}
}

func (s *store) request(address, line, body string) *http.Request {
	s.t.Helper()
	method, path, _ := strings.Cut(line, " ")
	req, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+address+path, strings.NewReader(body))
	must(s.t, err)
	return req
}

// sendAdmin sends a request such as "GET /v1/status" to the admin API.
func (s *store) sendAdmin(as keys, line, body string) response {
	s.t.Helper()
	req := s.request(s.admin, line, body)
	if as != (keys{}) {
		sdktest.SignAdmin(s.t, req, as.access, as.secret)
	}
	return s.send(req)
}

// openStream returns the status and headers of a response of the admin API, and disconnects.
func (s *store) openStream(as keys, line string) response {
	s.t.Helper()
	req := s.request(s.admin, line, "")
	sdktest.SignAdmin(s.t, req, as.access, as.secret)
	resp, err := s.client.Do(req)
	must(s.t, err)
	must(s.t, resp.Body.Close())
	return response{Response: resp}
}

// put sends a PUT request to the S3 API, which must succeed.
func (s *store) put(as keys, path, body string) {
	s.t.Helper()
	const payload = "UNSIGNED-PAYLOAD"
	req := s.request(s.s3, "PUT "+path, body)
	req.Header.Set("X-Amz-Content-Sha256", payload)
	credentials := aws.Credentials{AccessKeyID: as.access, SecretAccessKey: as.secret}
	must(s.t, v4.NewSigner().SignHTTP(s.t.Context(), credentials, req, payload, "s3", "us-east-1", time.Now()))
	if resp := s.send(req); resp.StatusCode/100 != 2 {
		s.t.Fatalf("PUT %s: got %s, want success: %s", path, resp.Status, resp.text)
	}
}

// addBucket creates a bucket with versioning.
func (s *store) addBucket(name string) {
	s.t.Helper()
	s.put(rootKeys(), "/"+name, "")
	s.put(rootKeys(), "/"+name+"?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
}
