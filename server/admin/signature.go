package admin

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/storage/codec/seal"
)

// Requests use AWS Signature Version 4, with a scope that no other API accepts.
const (
	signingRegion  = "cairn"
	signingService = "admin"
)

// signatureLifetime is how far the time of a signature may be from the server's clock. It can be short, because Client
// adjusts to that clock.
const signatureLifetime = time.Minute

const (
	// nonceHeader is random and signed. It says that the bodies of the request and of an Endpoint's response are sealed
	// with bodyKey, and that the signature is for anyHost.
	nonceHeader = "X-Amz-Cairn-Nonce"
	// clockHeader contains the server's time, if the signature of a request is valid except for its time. It is sealed, or
	// anyone could make a client sign for a future time.
	clockHeader = "X-Cairn-Clock"
	// anyHost replaces the host in a signature, because proxies in front of the admin address may change it.
	anyHost = "cairn"
)

// The purposes of what is sealed with a bodyKey.
const (
	sealedRequest  = "request"
	sealedResponse = "response"
	sealedClock    = "clock"
)

// bodyKey returns the key of one request. Only a server that knows the secret key can respond with it.
func bodyKey(secret, nonce string) *seal.Key {
	return new(seal.Derive(secret, "cairn: admin request, 1 "+nonce))
}

func hashOf(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])
}

// isSigned reports whether a request claims to be signed for the admin API.
func isSigned(r *http.Request) bool {
	header := r.Header.Get("Authorization")
	return strings.HasPrefix(header, sigv4.Algorithm) && strings.Contains(header, "/"+signingRegion+"/"+signingService+"/aws4_request")
}

// readSealed returns the content of a response that must be sealed with key.
func readSealed(body io.Reader, key *seal.Key) (io.Reader, error) {
	sealed, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	text, err := key.Open(sealed, sealedResponse)
	if err != nil {
		return nil, &AddressError{"the service has not proved that it knows the secret key. " + adminAddressAdvice}
	}
	return bytes.NewReader(text), nil
}
