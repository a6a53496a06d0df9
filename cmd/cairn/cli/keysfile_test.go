package cli

import (
	"bytes"
	"strings"
	"testing"

	"cairn/server/keys/keyfile"
	"cairn/test/testkit/tier"
)

func TestSavedKeys(t *testing.T) {
	tier.CI(t)
	text := []byte(`{"a secret":1}`)
	file, err := keyfile.Seal(text, "right")
	if err != nil || bytes.Contains(file, []byte("secret")) {
		t.Fatalf("%s, %v", file, err)
	}
	if got, err := keyfile.Open(file, "right"); err != nil || !bytes.Equal(got, text) {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := keyfile.Open(file, "wrong"); err == nil {
		t.Error("opened with another passphrase")
	}
	for _, bad := range []string{"", "{}", `{"cairn_keys":2}`, `{"cairn_keys":1,"salt":"AAAAAAAAAAA=","passes":1,"mib":4000000,"threads":1}`} {
		if _, err := keyfile.Open([]byte(bad), "right"); err == nil {
			t.Errorf("%q was taken", bad)
		}
	}
}

// TestSavedKeysFromElsewhere: a passphrase works in either form of its umlauts, and an error names what an editor has
// broken.
func TestSavedKeysFromElsewhere(t *testing.T) {
	tier.CI(t)
	var file []byte
	for saved, typed := range map[string]string{"gr\u00fcn": "gru\u0308n", "gru\u0308n": "gr\u00fcn"} {
		var err error
		if file, err = keyfile.Seal([]byte("{}"), saved); err != nil {
			t.Fatal(err)
		}
		if _, err := keyfile.Open(file, typed); err != nil {
			t.Errorf("saved with %+q: %v", saved, err)
		}
	}
	for want, broken := range map[string][]byte{"remove the comma before } in line 7": bytes.Replace(file, []byte("\n}"), []byte(",\n}"), 1), "cut off": file[:40]} {
		if _, err := keyfile.Open(broken, "any"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
