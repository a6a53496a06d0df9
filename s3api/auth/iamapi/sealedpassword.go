package iamapi

import (
	"encoding/base64"

	"cairn/storage/codec/seal"
)

// SealedParameter is "true" in a request for CreateLoginProfile whose password is a result of SealPassword.
const SealedParameter = "CairnSealed"

const passwordPurpose = "password"

func passwordKey(secret string) *seal.Key {
	return new(seal.Derive(secret, "cairn: password in an IAM request, 1"))
}

// SealPassword encrypts a password with the secret key that signs its request, which may travel without TLS.
func SealPassword(secret, password string) string {
	return base64.RawURLEncoding.EncodeToString(passwordKey(secret).Seal([]byte(password), passwordPurpose))
}

// password returns the parameter Password in plain text.
func (r *request) password() (string, error) {
	if isSealed, err := r.flag(SealedParameter); err != nil || !isSealed {
		return r.text("Password"), err
	}
	sealed, _ := base64.RawURLEncoding.DecodeString(r.text("Password")) // Open rejects an incomplete result
	plain, err := passwordKey(r.Secret).Open(sealed, passwordPurpose)
	if err != nil {
		return "", invalid("The password is not encrypted with the secret key of this request. Omit " + SealedParameter + ".")
	}
	return string(plain), nil
}
