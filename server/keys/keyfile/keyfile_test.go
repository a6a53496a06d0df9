package keyfile

import (
	"strings"
	"testing"
)

func TestGeneratedPassphraseMayBeTypedInLowerCaseAndWithSpaces(t *testing.T) {
	passphrase := NewPassphrase()
	file, err := Seal([]byte("key"), passphrase)
	if err != nil {
		t.Fatal(err)
	}
	typed := strings.ToLower(strings.ReplaceAll(passphrase, "-", " "))
	if text, err := Open(file, typed); err != nil || string(text) != "key" {
		t.Errorf("%q gives %q and %v, want the key", typed, text, err)
	}
}
