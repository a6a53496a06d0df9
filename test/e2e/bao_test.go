//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/s3api/kms"
	"cairn/server/keys/keyservice"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestVault: keys lie in a real Vault, which is built here, or in the Vault or OpenBao whose binary BAO names (make
// openbao). It is killed and started again while clients work, its keys are rotated and taken away.
func TestVault(t *testing.T) {
	tier.Release(t)
	bin := os.Getenv("BAO")
	if bin == "" {
		bin = filepath.Join(t.TempDir(), "vault")
		command(t, os.Environ(), testkit.RepoPath("test", "e2e", "scripts", "vault"), "go", "build", "-o", bin, ".")
	}
	b := newBao(t, bin)
	b.prepare()
	var token struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	b.ask("POST", "auth/token/create", map[string]any{"policies": []string{"cairn"}, "period": "24h"}, &token)
	b.ask("POST", "auth/approle/role/cairn", map[string]any{"policies": []string{"cairn"}, "token_policies": []string{"cairn"}, // before Vault 1.2, and since
		"token_ttl": "2s", "token_max_ttl": "2s"}, nil)
	role, secret := b.roleCredentials()

	b.tokensLast(t)

	p := start(t)
	dir := t.TempDir()
	cairn := func(args ...string) string {
		t.Helper()
		bin, err := p.bin()
		if err != nil {
			t.Fatal(err)
		}
		return command(t, p.env(), dir, bin, append(args, "--admin", p.admin, "--data-dir", p.data)...)
	}
	for name, text := range map[string]string{"token": token.Auth.Token, "role": role, "secret": secret} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cairn("keys", "service", "add", "bao", "vault", "http://"+b.addr, "--no-tls",
		"--secret", "token=@token", "--try", "payments")
	cairn("keys", "service", "add", "role", "vault", "http://"+b.addr, "--no-tls",
		"--secret", "role-id=@role", "--secret", "secret-id=@secret", "--try", "photos")
	cairn("keys", "create", "--service", "bao", "--remote", "payments", "--alias", "payments")
	cairn("keys", "create", "--service", "role", "--remote", "photos", "--alias", "photos")

	c := p.client()
	bucket := newBucket(t, p.endpoint)
	put(t, c, bucket, "of the store", []byte("plain"))
	sealed := func(c *s3.Client, alias, key string) error {
		_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(key), ServerSideEncryption: types.ServerSideEncryptionAwsKms, SSEKMSKeyId: aws.String("alias/" + alias)})
		return err
	}
	for _, alias := range []string{"payments", "photos"} {
		if err := sealed(c, alias, alias); err != nil {
			t.Fatal(err)
		}
	}

	// Killed, and started again, under load: what was used in the last minutes goes on.
	var wg sync.WaitGroup
	var done, failed atomic.Int64
	end := make(chan struct{})
	for i := range 4 {
		wg.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-end:
					return
				default:
				}
				key := fmt.Sprintf("%d/%d", i, n)
				err := sealed(c, []string{"payments", "photos"}[i%2], key)
				if got, e := get(t.Context(), c, bucket, key); err == nil && (e != nil || string(got) != key) {
					err = fmt.Errorf("%q, %w", got, e)
				}
				if done.Add(1); err != nil && failed.Add(1) < 5 {
					t.Error(err)
				}
			}
		})
	}
	for range 3 {
		time.Sleep(time.Second / 2)
		b.kill()
		time.Sleep(2 * time.Second) // longer than a token of the role lives
		b.start()
		b.open()
	}
	close(end)
	wg.Wait()
	t.Logf("%d writes and reads while the key service was killed three times, %d failed", done.Load(), failed.Load())

	// Nothing is remembered after a start.
	b.kill()
	p.stop(startTimeout)
	p.start()
	c = p.once()
	wantObject(t, c, bucket, "of the store", []byte("plain"))
	for _, alias := range []string{"payments", "photos"} {
		if _, err := get(t.Context(), c, bucket, alias); httpStatus(err) != http.StatusServiceUnavailable {
			t.Errorf("%s without the key service: %v", alias, err)
		}
	}
	b.start()
	b.open()
	back := time.Now()
	for _, alias := range []string{"payments", "photos"} {
		for {
			got, err := get(t.Context(), c, bucket, alias)
			if err == nil && string(got) == alias {
				break
			}
			if time.Since(back) > 20*time.Second {
				t.Fatalf("%s: %q, %v", alias, got, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	t.Logf("read again %v after the key service is back", time.Since(back).Round(100*time.Millisecond))

	// Rotated there and here: what was sealed by the old version can be read, and what is new needs the new one only.
	b.ask("POST", "transit/keys/payments/rotate", map[string]any{}, nil)
	cairn("keys", "rotate", "alias/payments")
	if err := sealed(c, "payments", "after"); err != nil {
		t.Error(err)
	}
	for _, key := range []string{"payments", "after"} {
		wantObject(t, c, bucket, key, []byte(key))
	}

	// A key that is deleted makes its objects unreadable, and nothing else.
	b.ask("POST", "transit/keys/photos/config", map[string]any{"deletion_allowed": true}, nil)
	b.ask("DELETE", "transit/keys/photos", nil, nil)
	p.stop(startTimeout)
	p.start()
	c = p.once()
	if got, err := get(t.Context(), c, bucket, "photos"); err == nil {
		t.Errorf("read without its key: %q", got)
	} else {
		t.Log("without its key:", err)
	}
	wantObject(t, c, bucket, "payments", []byte("payments"))
	wantObject(t, c, bucket, "of the store", []byte("plain"))
	if log, err := os.ReadFile(p.log.Name()); err != nil || bytes.Contains(log, []byte(token.Auth.Token)) {
		t.Errorf("the token stands in the log, or %v", err)
	}
}

// tokensLast: a periodic token outlives its period, and the last end of another one is known.
func (b *bao) tokensLast(t *testing.T) {
	open := func(options map[string]any) kms.Renewer {
		t.Helper()
		var token struct {
			Auth struct {
				Token string `json:"client_token"`
			}
		}
		b.ask("POST", "auth/token/create", options, &token)
		w, err := keyservice.Open(&kms.ExternalService{Name: "bao", Kind: kms.KindVault, URL: "http://" + b.addr, Secrets: map[string]string{"token": token.Auth.Token}})
		if err != nil {
			t.Fatal(err)
		}
		return w.(kms.Renewer)
	}
	periodic, ends := open(map[string]any{"policies": []string{"cairn"}, "period": "3s"}), open(map[string]any{"policies": []string{"cairn"}, "ttl": "3s", "explicit_max_ttl": "3s"})
	var expires time.Time
	for range 8 {
		if at, err := periodic.Renew(t.Context()); err != nil || !at.IsZero() {
			t.Errorf("a periodic token: %v, %v", at, err)
		}
		if at, err := ends.Renew(t.Context()); err == nil && !at.IsZero() {
			expires = at
		}
		time.Sleep(time.Second / 2)
	}
	if left := time.Until(expires); left > 0 || left < -3*time.Second {
		t.Errorf("a token that had ended after 3 s was to expire at %v", expires)
	}
	if _, err := ends.Renew(t.Context()); !errs.Is(err, errs.AccessDenied) {
		t.Errorf("a token after its end: %v", err)
	}
}

// bao is an OpenBao or Vault with its data in a folder, on loopback.
type bao struct {
	t             *testing.T
	bin, dir      string
	addr          string
	token, unseal string
	cmd           *exec.Cmd
}

func newBao(t *testing.T, bin string) *bao {
	b := &bao{t: t, bin: bin, dir: t.TempDir(), addr: freePorts(t, 1)[0]}
	config := fmt.Sprintf("storage \"file\" { path = %q }\nlistener \"tcp\" {\n address = %q\n tls_disable = true\n}\ndisable_mlock = true\napi_addr = \"http://%s\"\n", filepath.Join(b.dir, "data"), b.addr, b.addr)
	if err := os.WriteFile(filepath.Join(b.dir, "config.hcl"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.kill)
	return b
}

// prepare starts a new service with two keys, the policy cairn for them, and AppRole logins.
func (b *bao) prepare() {
	b.t.Helper()
	b.start()
	var made struct {
		Keys []string
		Root string `json:"root_token"`
	}
	b.ask("PUT", "sys/init", map[string]any{"secret_shares": 1, "secret_threshold": 1}, &made)
	b.unseal, b.token = made.Keys[0], made.Root
	b.open()
	b.ask("POST", "sys/mounts/transit", map[string]any{"type": "transit"}, nil)
	for _, key := range []string{"payments", "photos"} {
		b.ask("POST", "transit/keys/"+key, map[string]any{}, nil)
	}
	b.ask("PUT", "sys/policies/acl/cairn", map[string]any{"policy": `path "transit/encrypt/*" { capabilities = ["update"] }
path "transit/decrypt/*" { capabilities = ["update"] }`}, nil)
	b.ask("POST", "sys/auth/approle", map[string]any{"type": "approle"}, nil)
}

// roleCredentials returns the ID of the role cairn, and a new secret ID.
func (b *bao) roleCredentials() (roleID, secretID string) {
	b.t.Helper()
	var role, secret struct{ Data map[string]any }
	b.ask("GET", "auth/approle/role/cairn/role-id", nil, &role)
	b.ask("POST", "auth/approle/role/cairn/secret-id", map[string]any{}, &secret)
	return role.Data["role_id"].(string), secret.Data["secret_id"].(string)
}

func (b *bao) start() {
	b.t.Helper()
	log, err := os.OpenFile(filepath.Join(b.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		b.t.Fatal(err)
	}
	defer log.Close()
	b.cmd = exec.Command(b.bin, "server", "-config", filepath.Join(b.dir, "config.hcl"))
	b.cmd.Stdout, b.cmd.Stderr = log, log
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	lockThread(func() { err = b.cmd.Start() })
	if err != nil {
		b.t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if resp, err := http.Get("http://" + b.addr + "/v1/sys/seal-status"); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
		if time.Now().After(end) {
			text, _ := os.ReadFile(log.Name())
			b.t.Fatalf("the key service does not start:\n%s", text)
		}
	}
}

// open unseals it, and waits until it is active.
func (b *bao) open() {
	b.t.Helper()
	b.ask("PUT", "sys/unseal", map[string]any{"key": b.unseal}, nil)
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if resp, err := http.Get("http://" + b.addr + "/v1/sys/health"); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
		if time.Now().After(end) {
			b.t.Fatal("the key service stays sealed")
		}
	}
}

func (b *bao) kill() {
	if b.cmd != nil && b.cmd.ProcessState == nil {
		_ = b.cmd.Process.Kill()
		_ = b.cmd.Wait()
	}
}

func (b *bao) ask(method, path string, in, out any) {
	b.t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		b.t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.addr+"/v1/"+path, bytes.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("X-Vault-Token", b.token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	var said bytes.Buffer
	if _, err := said.ReadFrom(resp.Body); err != nil {
		b.t.Fatal(err)
	}
	if resp.StatusCode/100 != 2 {
		b.t.Fatalf("%s %s: %s %s", method, path, resp.Status, said.String())
	}
	if out != nil {
		if err := json.Unmarshal(said.Bytes(), out); err != nil {
			b.t.Fatal(err)
		}
	}
}
