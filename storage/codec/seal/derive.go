package seal

import (
	"crypto/hkdf"
	"crypto/sha256"
)

// Derive returns the key that a shared secret, such as the secret key of an account, gives for a label. The key is as
// hard to guess as the secret.
func Derive(secret, label string) Key {
	key, err := hkdf.Key(sha256.New, []byte(secret), nil, label, len(Key{}))
	if err != nil {
		panic(err) // HKDF can produce 32 bytes
	}
	return Key(key)
}
