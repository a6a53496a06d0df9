package miniocrypt

import (
	"bytes"
	"encoding/base64"
	"testing"
)

// TestMessageOfMCIsDecrypted decrypts the body that mc sent for `mc admin user add x alice alice-secret`.
func TestMessageOfMCIsDecrypted(t *testing.T) {
	message, err := base64.StdEncoding.DecodeString("gE8Fe5t/zv56kpiAeEAmxGA0Rz3KMYD/EEnv0Rxrjd0ATLMsjjxzIODZr+Ew+JrF0wILSVY8In9Z4QqgDjOO9dzPvaPkalkcwcpQDsPSts4SCmh/k4/jIhIrYiqIzoEKkAW7fproxMM=")
	if err != nil {
		t.Fatal(err)
	}
	if text, err := Decrypt("root-secret-key", message); err != nil || string(text) != `{"secretKey":"alice-secret","status":"enabled"}` {
		t.Errorf("decrypted %s (%v), want alice's secret key and status", text, err)
	}
}

func TestDecryptReturnsWhatWasEncrypted(t *testing.T) {
	for _, size := range []int{0, 1, fragmentBytes - 1, fragmentBytes, fragmentBytes + 1, 3 * fragmentBytes} {
		text := bytes.Repeat([]byte{'x'}, size)
		message, err := Encrypt("secret", text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Decrypt("secret", message); err != nil || !bytes.Equal(got, text) {
			t.Errorf("%d bytes: got %d, %v", size, len(got), err)
		}
	}
	message, err := encrypt(argon2ChaCha, "secret", []byte("text"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Decrypt("secret", message); err != nil || string(got) != "text" {
		t.Errorf("ChaCha20: %q %v", got, err)
	}
}

func TestWrongSecretsAndDamagedMessagesAreRejected(t *testing.T) {
	message, err := Encrypt("secret", make([]byte, 2*fragmentBytes))
	if err != nil {
		t.Fatal(err)
	}
	changed := func(at int) []byte {
		c := bytes.Clone(message)
		c[at] ^= 0x10
		return c
	}
	for name, bad := range map[string][]byte{
		"empty": nil, "only the head": message[:headBytes], "without the last fragment": message[:headBytes+fragmentBytes+tagBytes], "longer": append(bytes.Clone(message), 0),
		"salt": changed(0), "algorithm": changed(saltBytes), "nonce": changed(saltBytes + 1), "text": changed(headBytes),
	} {
		if _, err := Decrypt("secret", bad); err == nil {
			t.Errorf("%s is accepted, want an error", name)
		}
	}
	if _, err := Decrypt("another", message); err == nil {
		t.Error("another secret is accepted")
	}
}
