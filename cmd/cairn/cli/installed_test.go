package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/config"
	"cairn/test/testkit/ports"
)

// TestInstalled: whoever may read the service's file needs no flag to ask the service, and who names a server asks that
// one.
func TestInstalled(t *testing.T) {
	dir, addr := running(t, &backend{})
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(file, []byte("data-dir: "+dir+"\nadmin-listen: "+addr+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	if code, out, stderr := run(t, Deps{Installed: file}, "status"); code != ExitOK || !strings.Contains(out, "the-store") {
		t.Errorf("status without flags: %d\n%s%s", code, out, stderr)
	}
	other := filepath.Join(t.TempDir(), "other")
	if code, _, stderr := run(t, Deps{Installed: file}, "status", "--data-dir", other); code != ExitFailed || !strings.Contains(stderr, other) {
		t.Errorf("status of another data folder: %d, %s", code, stderr)
	}
	if err := os.Mkdir("data", 0o700); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := run(t, Deps{Installed: file}, "status"); code != ExitFailed || !strings.Contains(stderr, "data/credentials.json") {
		t.Errorf("status beside a data folder: %d, %s", code, stderr)
	}
	if code, _, stderr := run(t, Deps{Installed: file + "-none"}, "version"); code != ExitOK {
		t.Errorf("without a service: %d, %s", code, stderr)
	}
}

// store is enough of S3 for a trial.
type store struct {
	t    *testing.T
	keys config.Credentials
	mu   sync.Mutex
	held map[string]string
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	request := &sigv4.Request{Method: r.Method, Host: r.Host, Path: r.URL.EscapedPath(), Query: r.URL.RawQuery, Header: r.Header}
	auth, ok, bad := sigv4.Parse(request)
	if !ok || bad != nil {
		s.t.Errorf("%s %s is not signed: %v", r.Method, r.URL.Path, bad)
	} else if _, bad := sigv4.NewVerifier().Check(request, &auth, s.keys.SecretKey); bad != nil || auth.AccessKey != s.keys.AccessKey {
		s.t.Errorf("%s %s has a wrong signature: %v", r.Method, r.URL.Path, bad)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r.Method {
	case http.MethodPut:
		body, _ := io.ReadAll(r.Body)
		s.held[r.URL.Path] = string(body)
	case http.MethodGet:
		_, _ = io.WriteString(w, s.held[r.URL.Path])
	case http.MethodDelete:
		delete(s.held, r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	}
}

func TestTry(t *testing.T) {
	dir := t.TempDir()
	keys, _, err := config.EnsureCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := &store{t: t, keys: keys, held: map[string]string{}}
	server := httptest.NewServer(s)
	defer server.Close()
	code, out, stderr := run(t, Deps{}, "try", "--data-dir", dir, "--listen", strings.TrimPrefix(server.URL, "http://"))
	if code != ExitOK || !strings.Contains(out, server.URL+" works") || len(s.held) > 0 {
		t.Errorf("%d, %d things left\n%s%s", code, len(s.held), out, stderr)
	}
	if code, _, stderr = run(t, Deps{Now: time.Now}, "try", "--data-dir", dir, "--endpoint", "s3.example.com"); code != ExitUsage || !strings.Contains(stderr, "https://") {
		t.Errorf("an endpoint that is no URL: %d, %s", code, stderr)
	}
	if code, _, stderr = run(t, Deps{}, "try", "--data-dir", dir, "--listen", ports.Reserve(t)); code != ExitFailed || strings.Contains(stderr, "Signature") {
		t.Errorf("without a server: %d, %s", code, stderr)
	}
}

// TestShellFiles: what shells and man are given names every command and every flag.
func TestShellFiles(t *testing.T) {
	for shell, flag := range map[string]string{"bash": "--events-retention", "zsh": "'--events-retention:How long to keep delivered events", "fish": "-l events-retention -r"} {
		code, out, stderr := run(t, Deps{}, "completion", shell)
		if code != ExitOK || !strings.Contains(out, flag) || !strings.Contains(out, "cairn events target") || strings.Contains(out, "manual") {
			t.Errorf("%s: %d, %s\n%s", shell, code, stderr, out[:min(len(out), 2000)])
		}
	}
	dir := t.TempDir()
	if code, _, stderr := run(t, Deps{}, "manual", dir); code != ExitOK {
		t.Fatal(stderr)
	}
	for name, want := range map[string]string{"cairn": ".BR cairn\\-server (1)", "cairn-server": "Variable: CAIRN_DATA_DIR.", "cairn-events-tail": "cairn events tail"} {
		page, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if err != nil || !strings.Contains(string(page), want) {
			t.Errorf("%s: %v\n%s", name, err, page)
		}
	}
}

// TestSalvageFindsKeys: the objects on the service's drives are encrypted with keys in its data directory.
func TestSalvageFindsKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(file, []byte("data-dir: /srv/cairn\nseal-key-file: /srv/seal.key\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	all := &commands{}
	parser, err := newParser(t.Context(), Deps{Installed: file}, all)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := parser.Parse([]string{"salvage", "get", "/mnt/disk1", "--output", "found"}); err != nil {
		t.Fatal(err)
	}
	if get := all.Salvage.Get; get.What.DataDir != "/srv/cairn" || get.What.SealKeyFile != "/srv/seal.key" {
		t.Errorf("the data directory is %s, the seal key %q", get.What.DataDir, get.What.SealKeyFile)
	}
}
