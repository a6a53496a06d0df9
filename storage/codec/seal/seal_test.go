package seal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"testing"
)

// Data that was sealed by the first release can be opened. The test creates its bytes without this package.
func TestFormat(t *testing.T) {
	k := Key{7, 8, 9}
	block, err := aes.NewCipher(k[:])
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	nonce := []byte("twelve bytes")
	old := gcm.Seal(append([]byte{1}, nonce...), nonce, []byte("secret"), []byte("target\x00password"))
	if got, err := k.Open(old, "target\x00password"); err != nil || string(got) != "secret" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestSeal(t *testing.T) {
	k := NewKey()
	sealed := k.Seal([]byte("secret"), "purpose")
	if bytes.Contains(sealed, []byte("secret")) || bytes.Equal(sealed, k.Seal([]byte("secret"), "purpose")) {
		t.Errorf("%q", sealed)
	}
	if got, err := k.Open(sealed, "purpose"); err != nil || string(got) != "secret" {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := k.Open(k.Seal(nil, ""), ""); err != nil || len(got) != 0 {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := k.Open(sealed, "another"); err == nil {
		t.Error("opened for another purpose")
	}
	if _, err := NewKey().Open(sealed, "purpose"); err == nil {
		t.Error("opened with another key")
	}
	for i := range sealed {
		bent := bytes.Clone(sealed)
		bent[i] ^= 1
		if _, err := k.Open(bent, "purpose"); err == nil {
			t.Errorf("opened with byte %d changed", i)
		}
		if _, err := k.Open(sealed[:i], "purpose"); err == nil {
			t.Errorf("opened, cut to %d bytes", i)
		}
	}
}
