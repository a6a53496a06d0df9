package config

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"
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
