package sigv4

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// Keys are the credentials with which a client signs. Token is the session token, or "".
type Keys struct{ AccessKey, SecretKey, Token string }

// Sign signs a request as a client with these keys does: its x-amz-* headers and the host. The body is signed only if
// BodySHA256 is set.
func (v *Verifier) Sign(r *Request, k Keys, region, service string, at time.Time) {
	a := authAt(k, region, service, at)
	a.ContentSHA256 = r.BodySHA256
	if a.ContentSHA256 == "" {
		a.ContentSHA256 = UnsignedPayload
	}
	r.Header.Set("X-Amz-Date", a.Timestamp)
	r.Header.Set("X-Amz-Content-Sha256", a.ContentSHA256)
	if k.Token != "" {
		r.Header.Set("X-Amz-Security-Token", k.Token)
	}
	names := []string{"host"}
	for name := range r.Header {
		if r.SignAll || strings.HasPrefix(name, "X-Amz-") {
			names = append(names, strings.ToLower(name))
		}
	}
	slices.Sort(names)
	a.SignedHeaders = strings.Join(names, ";")
	r.Header.Set("Authorization", Algorithm+" Credential="+k.AccessKey+"/"+a.Scope+", SignedHeaders="+a.SignedHeaders+", Signature="+v.signature(r, &a, k.SecretKey))
}

// Presign returns the query of a presigned URL, which includes the request's own query. Until expires has passed, every
// client can use it to send the request with the permissions of these keys.
func (v *Verifier) Presign(r *Request, k Keys, region string, at time.Time, expires time.Duration) string {
	a := authAt(k, region, "s3", at)
	a.Presigned, a.ContentSHA256, a.SignedHeaders = true, UnsignedPayload, "host"
	params := []string{"X-Amz-Algorithm", Algorithm, "X-Amz-Credential", k.AccessKey + "/" + a.Scope, "X-Amz-Date", a.Timestamp,
		"X-Amz-Expires", strconv.Itoa(int(expires / time.Second)), "X-Amz-SignedHeaders", a.SignedHeaders}
	if k.Token != "" {
		params = append(params, "X-Amz-Security-Token", k.Token)
	}
	var query []byte
	if r.Query != "" {
		query = append([]byte(r.Query), '&')
	}
	for i := 0; i < len(params); i += 2 {
		if i > 0 {
			query = append(query, '&')
		}
		query = append(append(query, params[i]...), '=')
		query = appendText(query, params[i+1])
	}
	signed := *r
	signed.Query = string(query)
	return signed.Query + "&X-Amz-Signature=" + v.signature(&signed, &a, k.SecretKey)
}

func authAt(k Keys, region, service string, at time.Time) Auth {
	a := Auth{AccessKey: k.AccessKey, Timestamp: at.UTC().Format(timeFormat), Region: region, Service: service}
	a.Date = a.Timestamp[:8]
	a.Scope = a.Date + "/" + region + "/" + service + "/aws4_request"
	return a
}

func (v *Verifier) signature(r *Request, a *Auth, secret string) string {
	s := v.scratch.Get().(*scratch)
	defer v.scratch.Put(s)
	return string(v.signingKey(secret, a).appendSignature(nil, s.stringToSign(a, s.canonical(r, a, variant{}))))
}

// EscapePath returns the URL path of a key, which can contain any bytes. Slashes are preserved. All other characters
// that could have a special meaning are escaped.
func EscapePath(key string) string {
	b := make([]byte, 0, len(key)+16)
	for i := 0; i < len(key); i++ {
		if c := key[i]; c == '/' || unreserved(c) {
			b = append(b, c)
		} else {
			b = appendPercent(b, c)
		}
	}
	return string(b)
}

// EscapeQuery returns text as a value for a query. The text can contain any bytes.
func EscapeQuery(text string) string { return string(appendText(nil, text)) }

func appendText(b []byte, text string) []byte {
	for i := 0; i < len(text); i++ {
		if c := text[i]; unreserved(c) {
			b = append(b, c)
		} else {
			b = appendPercent(b, c)
		}
	}
	return b
}
