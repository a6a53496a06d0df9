package mc

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/s3api/sigv4"
)

func TestPreserveWarnsAndStillCopies(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<ListBucketResult/>")) }))
	defer server.Close()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for command, warns := range map[string]bool{"cp -r --preserve": true, "mirror -a": true, "cp -r": false} {
		var out, warnings strings.Builder
		code := Run(t.Context(), append(strings.Fields(command), "--config-dir", t.TempDir(), dir, "local/bucket"), Env{
			Getenv: func(string) string { return "" }, Stdout: &out, Stderr: &warnings,
			Local: func() (string, sigv4.Keys) { return server.URL, sigv4.Keys{AccessKey: "key", SecretKey: "secret"} },
		})
		if code != 0 || !strings.Contains(out.String(), "a.txt") || strings.Contains(warnings.String(), "--preserve has no effect") != warns {
			t.Errorf("%s: got %d, %q and %q, want a copy, with a warning: %t", command, code, &out, &warnings, warns)
		}
	}
}
