package failover

import (
	"testing"

	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
)

func TestSecretsAreAcceptedOnlyWithTheirSeal(t *testing.T) {
	const key, plain = "k/KEY", "\x01a row"
	if !iam.IsSealedRow(key) {
		t.Fatalf("the row %s has no secret", key)
	}
	sealed := func(secret string) []byte {
		return append([]byte(sealedPrefix), itemsKey(secret).Seal([]byte(plain), key)...)
	}
	for name, c := range map[string]struct {
		value    []byte
		accepted bool
	}{
		"sealed": {sealed("secret"), true}, "another secret": {sealed("other"), false}, "no seal": {[]byte(plain), false},
	} {
		item := &sitepb.Item{Key: key, Value: c.value}
		if err := openItems([]*sitepb.Item{item}, "secret"); (err == nil) != c.accepted || (c.accepted && string(item.Value) != plain) {
			t.Errorf("%s: got %q and %v, want it accepted: %t", name, item.Value, err, c.accepted)
		}
	}
}
