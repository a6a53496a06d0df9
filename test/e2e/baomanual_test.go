//go:build e2e && stores

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"cairn/s3api/kms"
	"cairn/server/keys/keyservice"
	"cairn/test/testkit"
)

// TestDocsVaultCommandsWork runs the commands of Vault in docs/guides/encryption-keys.md as written, with the Vault or OpenBao whose
// binary BAO names (make openbao). The credentials that they create must work, and must not expire.
func TestDocsVaultCommandsWork(t *testing.T) {
	bin := os.Getenv("BAO")
	if bin == "" {
		t.Fatal("set BAO to the path of a vault or bao binary")
	}
	b, dir := newBao(t, bin), t.TempDir()
	b.prepare()
	page, err := os.ReadFile(testkit.RepoPath("docs", "guides", "encryption-keys.md"))
	if err == nil {
		err = os.Symlink(bin, filepath.Join(dir, "vault"))
	}
	if err != nil {
		t.Fatal(err)
	}
	told := regexp.MustCompile("\\| `(vault [^`]+)`").FindAllSubmatch(page, -1)
	if len(told) != 2 {
		t.Fatalf("docs/guides/encryption-keys.md has %d commands for credentials, want one for a token and one for a role", len(told))
	}
	env := append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "VAULT_ADDR=http://"+b.addr, "VAULT_TOKEN="+b.token, "VAULT_FORMAT=json")
	var token struct {
		Auth struct {
			Token string `json:"client_token"`
		}
	}
	if err := json.Unmarshal([]byte(command(t, env, dir, "sh", "-c", string(told[0][1]))), &token); err != nil {
		t.Fatal(err)
	}
	command(t, env, dir, "sh", "-c", string(told[1][1]))
	role, secret := b.roleCredentials()

	for name, secrets := range map[string]map[string]string{"token": {"token": token.Auth.Token}, "role": {"role-id": role, "secret-id": secret}} {
		w, err := keyservice.Open(&kms.ExternalService{Name: name, Kind: kms.KindVault, URL: "http://" + b.addr, Secrets: secrets})
		if err != nil {
			t.Fatal(err)
		}
		sealed, err := w.Wrap(t.Context(), "payments", []byte(name))
		if err != nil {
			t.Fatalf("with the %s: %v", name, err)
		}
		if text, err := w.Unwrap(t.Context(), "payments", sealed); err != nil || string(text) != name {
			t.Errorf("with the %s: %q, %v", name, text, err)
		}
		if at, err := w.(kms.Renewer).Renew(t.Context()); err != nil || !at.IsZero() {
			t.Errorf("the %s expires at %v: %v", name, at, err)
		}
	}
}
