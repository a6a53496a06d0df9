//go:build e2e

package e2e

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestKeysByTheirTools is a key's life with aws-cli, and what cairn's own command says of it, saves and brings back.
func TestKeysByTheirTools(t *testing.T) {
	t.Parallel()
	p := start(t)
	aws := (&awsAccess{T: t, cli: awsInTurn(t), dir: t.TempDir(), e: p.endpoint}).as(p.access, p.secret, "")
	aws.env = append(aws.env, "AWS_MAX_ATTEMPTS=1")
	var made struct {
		KeyMetadata struct{ KeyId, Arn, KeyState string }
	}
	aws.does(&made, "kms", "create-key", "--description", "photos", "--tags", "TagKey=team,TagValue=a")
	id := made.KeyMetadata.KeyId
	aws.does(nil, "kms", "create-alias", "--alias-name", "alias/photos", "--target-key-id", id)
	var list struct {
		Keys []struct{ KeyId, KeyArn string }
	}
	if aws.does(&list, "kms", "list-keys"); len(list.Keys) != 1 || list.Keys[0].KeyArn != made.KeyMetadata.Arn {
		t.Errorf("%+v", list)
	}
	aws.does(nil, "kms", "enable-key-rotation", "--key-id", id)
	var status struct{ KeyRotationEnabled bool }
	if aws.does(&status, "kms", "get-key-rotation-status", "--key-id", id); !status.KeyRotationEnabled {
		t.Error("it does not rotate")
	}
	if err := os.WriteFile(filepath.Join(aws.dir, "text"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	var sealed struct{ CiphertextBlob string }
	aws.does(&sealed, "kms", "encrypt", "--key-id", "alias/photos", "--plaintext", "fileb://text", "--encryption-context", "for=test")
	cairn := func(args ...string) string {
		t.Helper()
		bin, err := p.bin()
		if err != nil {
			t.Fatal(err)
		}
		return command(t, p.env(), aws.dir, bin, append(args, "--admin", p.admin, "--data-dir", p.data)...)
	}
	if out := cairn("keys", "rotate", "alias/photos"); !strings.Contains(out, "rotated ") {
		t.Error(out)
	}
	if out := cairn("keys", "list"); !strings.Contains(out, id) || !strings.Contains(out, "alias/photos") {
		t.Error(out)
	}
	if err := os.WriteFile(filepath.Join(aws.dir, "pass"), []byte("right\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cairn("keys", "export", "saved", "--passphrase", "@pass")

	// The only seal key is lost, and so are its copies on the drives.
	p.stop(startTimeout)
	copies, err := filepath.Glob(filepath.Join(p.data, "zone-*", "drive-*", "keys.share"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(copies, filepath.Join(p.data, "identities.key")) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	p.launch()
	waitReason(t, p, "the encryption keys")
	blob, err := base64.StdEncoding.DecodeString(sealed.CiphertextBlob)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(aws.dir, "blob"), blob, 0o600); err != nil {
		t.Fatal(err)
	}
	decrypt := []string{"kms", "decrypt", "--ciphertext-blob", "fileb://blob", "--encryption-context", "for=test"}
	aws.refused("KeyUnavailableException", decrypt...)
	if out := cairn("keys", "import", "saved", "--passphrase", "@pass"); !strings.Contains(out, "can decrypt its keys again") {
		t.Error(out)
	}
	p.waitReady(startTimeout)
	var opened struct{ Plaintext string }
	if aws.does(&opened, decrypt...); opened.Plaintext != base64.StdEncoding.EncodeToString([]byte("secret")) {
		t.Errorf("%+v", opened)
	}
	aws.does(nil, "kms", "schedule-key-deletion", "--key-id", id, "--pending-window-in-days", "7")
	aws.refused("KMSInvalidStateException", decrypt...)
}
