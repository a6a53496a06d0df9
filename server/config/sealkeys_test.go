package config

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/storage/codec/seal"
)

func TestSealKeys(t *testing.T) {
	hex := strings.Repeat("0a", 32)
	b64 := base64.StdEncoding.EncodeToString(make([]byte, 32))
	var ten seal.Key
	for i := range ten {
		ten[i] = 10
	}
	dir := t.TempDir()
	file := filepath.Join(dir, SealCredential)
	for text, want := range map[string]int{hex: 1, hex + "\n" + b64 + "\n": 2, "# of 2026\r\n" + hex + "\r\n": 1, hex + ", " + hex: 2, "": 0, "secret": 0, hex + "\nsecret": 0, strings.Repeat(hex+"\n", 17): 0} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c := Config{SealKeyFile: file}
		keys, err := c.SealKeys()
		if len(keys) != want || (err == nil) != (want > 0) || want > 0 && keys[0] != ten {
			t.Errorf("%.30q: %d keys, %v", text, len(keys), err)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("the error shows what stands there: %v", err)
		}
	}
	if err := os.WriteFile(file, []byte(hex), 0o600); err != nil {
		t.Fatal(err)
	}
	c := Config{}
	if keys, err := c.SealKeys(); len(keys) != 0 || err != nil {
		t.Error("without any:", keys, err)
	}
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	if keys, err := c.SealKeys(); len(keys) != 1 || err != nil {
		t.Error("a credential of systemd:", len(keys), err)
	}
	t.Setenv("CAIRN_SEAL_KEY", b64)
	if keys, err := c.SealKeys(); len(keys) != 1 || keys[0] == ten || err != nil {
		t.Error("the variable:", len(keys), err)
	}
	c.SealKeyFile = filepath.Join(dir, "none")
	if _, err := c.SealKeys(); err == nil {
		t.Error("a file that is not there")
	}
}

func TestEmptySealKeyIsNotTakenForNone(t *testing.T) {
	t.Setenv("CAIRN_SEAL_KEY", "")
	cfg := Default()
	if keys, err := cfg.SealKeys(); err == nil {
		t.Errorf("got %d keys, want an error", len(keys))
	}
}
