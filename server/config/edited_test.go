package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// editedFile writes a private file into a new directory and returns its path.
func editedFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoginSecretDoesNotDependOnTheEncoding(t *testing.T) {
	for _, text := range []string{"s3\n", "\ufeffs3\r\n", "\xfe\xff\x00s\x003"} {
		login := LoginSpec{SecretFile: editedFile(t, "secret", text)}
		if got, err := login.Secret(); err != nil || got != "s3" {
			t.Errorf("%q: got %q, %v, want s3", text, got, err)
		}
	}
	if _, err := (LoginSpec{SecretFile: editedFile(t, "secret", "\ufeff\n")}).Secret(); err == nil {
		t.Error("an empty secret was accepted")
	}
}

func TestSyntaxErrorInCredentialsNamesItsLine(t *testing.T) {
	_, err := ReadCredentials(filepath.Dir(editedFile(t, CredentialsFile, "{\n\"format\": 1,\n}\n")))
	if err == nil || !strings.Contains(err.Error(), "not valid JSON at line 3") {
		t.Errorf("got %v, want a syntax error at line 3", err)
	}
}
