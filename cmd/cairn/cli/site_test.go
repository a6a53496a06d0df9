package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func secretFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A secret key is read as editors save it, and no error shows it.
func TestSiteSecretIsReadAsSavedAndNeverShown(t *testing.T) {
	for _, saved := range []string{"s3", "s3\n", "\xef\xbb\xbfs3\r\n", "\xff\xfes\x003\x00\r\x00\n\x00", "\n s3 \n\n"} {
		if spec, err := (&siteAddCmd{SecretFile: secretFile(t, saved)}).spec(); err != nil || spec.SecretKey != "s3" {
			t.Errorf("%q: got %+v (%v), want the secret key s3", saved, spec, err)
		}
	}
	for _, file := range []string{"hunter2", secretFile(t, "hunter2\nhunter2\n"), secretFile(t, "\r\n")} {
		if _, err := (&siteAddCmd{SecretFile: file}).spec(); err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "--secret-key-file") {
			t.Errorf("%s: got %v, want an error that names --secret-key-file and hides the secret", file, err)
		}
	}
}

func TestSiteLimitIsParsedAsARate(t *testing.T) {
	for limit, want := range map[string]int64{"": 0, "0": 0, "10MB/s": 10e6, "512KiB/s": 512 << 10, "1G": 1 << 30, "100Mb/s": -1, "100Mbit/s": -1, "-1MB/s": -1, "fast": -1} {
		spec, err := (&siteAddCmd{SecretFile: secretFile(t, "secret"), Limit: limit}).spec()
		if (err != nil) != (want < 0) || err == nil && spec.BytesPerSecond != want {
			t.Errorf("%q: %+v %v, want %d", limit, spec, err, want)
		}
	}
}
