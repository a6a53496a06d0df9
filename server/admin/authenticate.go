package admin

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/storage/codec/seal"
)

// credentials are what a request presents: a signature, or the keys from WithKeys. They belong to one goroutine.
type credentials struct {
	accessKey string
	secretKey string // only from WithKeys

	signed   *sigv4.Request // nil without a signature
	auth     sigv4.Auth
	verifier *sigv4.Verifier
	key      *seal.Key // set by proves if the bodies are sealed
}

// localKeysKey is the key of the sigv4.Keys from WithKeys in a request's context.
type localKeysKey struct{}

// WithKeys returns the context for a request that this process passes to the API's handler, as the console does. The
// keys are checked like those of a signature. A signature would need the whole body before the caller is authorized.
func WithKeys(ctx context.Context, accessKey, secretKey string) context.Context {
	return context.WithValue(ctx, localKeysKey{}, sigv4.Keys{AccessKey: accessKey, SecretKey: secretKey})
}

// readCredentials returns a *KeysError if a request has no well-formed credentials. It does not verify them.
func readCredentials(r *http.Request, verifier *sigv4.Verifier) (*credentials, error) {
	if keys, ok := r.Context().Value(localKeysKey{}).(sigv4.Keys); ok {
		return &credentials{accessKey: keys.AccessKey, secretKey: keys.SecretKey}, nil
	}
	if !isSigned(r) {
		return nil, &KeysError{Reason: "the request is not signed: use a cairn command, or curl --aws-sigv4 aws:amz:cairn:admin"}
	}
	signed := &sigv4.Request{Method: r.Method, Path: r.URL.EscapedPath(), Query: r.URL.RawQuery, Header: r.Header, Host: r.Host, ContentLength: r.ContentLength}
	if r.Header.Get(nonceHeader) != "" {
		signed.Host = anyHost
	}
	if r.ContentLength == 0 { // openBody checks all others
		signed.BodySHA256 = hashOf(nil)
	}
	auth, _, refusal := sigv4.Parse(signed)
	if refusal == nil {
		refusal = auth.CheckScope(signingRegion, signingService)
	}
	if refusal != nil {
		return nil, &KeysError{Reason: "the signature is invalid: " + refusal.Error()}
	}
	return &credentials{accessKey: auth.AccessKey, signed: signed, auth: auth, verifier: verifier}, nil
}

// ClaimedAccessKey returns the access key that a request names, or "". The caller may not know its secret.
func ClaimedAccessKey(r *http.Request) string {
	c, err := readCredentials(r, nil)
	if err != nil {
		return ""
	}
	return c.accessKey
}

// proves reports whether the sender of the request knows a secret key.
func (c *credentials) proves(secret string) bool {
	if secret == "" {
		return false
	}
	if c.signed == nil {
		return equalSecrets(c.secretKey, secret)
	}
	if _, refusal := c.verifier.Check(c.signed, &c.auth, secret); refusal != nil {
		return false
	}
	if nonce := c.signed.Header.Get(nonceHeader); nonce != "" {
		c.key = bodyKey(secret, nonce)
	}
	return true
}

// equalSecrets compares digests, so its duration reveals neither the length nor the content of a secret.
func equalSecrets(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}

// checkSignatureTime returns a *KeysError if a proved signature is not for the present time. It then adds that time to
// the response, because operators need the commands most when a clock is wrong.
func (c *credentials) checkSignatureTime(response http.Header, now time.Time) error {
	if c.signed == nil || now.Sub(c.auth.Time).Abs() <= signatureLifetime {
		return nil
	}
	text := now.UTC().Format(time.RFC3339)
	if c.key != nil {
		response.Set(clockHeader, base64.StdEncoding.EncodeToString(c.key.Seal([]byte(text), sealedClock)))
	}
	return &KeysError{Reason: fmt.Sprintf("the request was signed for %s, but the server's time is %s: check both clocks, and sign it again",
		c.auth.Time.Format(time.RFC3339), text)}
}

// credentialsKey is the key of the proved *credentials in a request's context.
type credentialsKey struct{}

// openBody returns the content of an authorized request's body, if that is the one that was signed.
func openBody(r *http.Request, body []byte) ([]byte, error) {
	c, _ := r.Context().Value(credentialsKey{}).(*credentials)
	switch {
	case c == nil || c.signed == nil:
		return body, nil
	case hashOf(body) != c.auth.ContentSHA256:
		return nil, errors.New("the signature is not for this body: send its SHA-256 in the header X-Amz-Content-Sha256")
	case c.key == nil || len(body) == 0:
		return body, nil
	}
	text, err := c.key.Open(body, sealedRequest)
	if err != nil {
		return nil, fmt.Errorf("the request's body %w", err)
	}
	return text, nil
}

// writeDocument sends JSON, which it seals if the request has asked for that.
func writeDocument(ctx context.Context, w http.ResponseWriter, text []byte) error {
	w.Header().Set("Content-Type", "application/json")
	if c, _ := ctx.Value(credentialsKey{}).(*credentials); c != nil && c.key != nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Cache-Control", "no-store")
		text = c.key.Seal(text, sealedResponse)
	}
	_, err := w.Write(text)
	return err
}
