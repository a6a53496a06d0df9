package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"cairn/test/testkit/bubble"
)

func TestCredentialsAreCreatedOnceWithoutHardLinks(t *testing.T) {
	dir, noLinks := t.TempDir(), func(_, _ string) error { return syscall.EPERM }
	first := Credentials{AccessKey: "FIRST", SecretKey: "the-first-secret"}
	if err := createCredentials(dir, first, noLinks); err != nil {
		t.Fatalf("want the file to be created, got %v", err)
	}
	if err := createCredentials(dir, Credentials{AccessKey: "SECOND", SecretKey: "the-second-secret"}, noLinks); !errors.Is(err, fs.ErrExist) {
		t.Errorf("want fs.ErrExist for other credentials, got %v", err)
	}
	if got, err := ReadCredentials(dir); err != nil || got != first {
		t.Errorf("want the first credentials, got those of %q and %v", got.AccessKey, err)
	}
}

// A crash can leave only the lock file, and that must not prevent the next start.
func TestCredentialsAreCreatedAfterCrashWithoutHardLinks(t *testing.T) {
	dir, keys := t.TempDir(), Credentials{AccessKey: "FIRST", SecretKey: "the-first-secret"}
	if err := os.WriteFile(filepath.Join(dir, CredentialsFile+".lock"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	bubble.Test(t, func(t *testing.T) {
		if err := createCredentials(dir, keys, func(_, _ string) error { return syscall.EPERM }); err != nil {
			t.Fatal(err)
		}
	})
	if got, err := ReadCredentials(dir); err != nil || got != keys {
		t.Errorf("want the new credentials, got those of %q and %v", got.AccessKey, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("want only %s, got %v (%v)", CredentialsFile, entries, err)
	}
}
