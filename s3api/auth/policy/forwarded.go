package policy

import (
	"context"
	"slices"
)

// A request can say in its headers that it comes from a client behind a proxy. Unless the proxy is trusted, these claims
// may be true or forged. So policies must allow the request as it arrived, and also as each claim describes it.

// ClaimsKey is the name under which Keys returns the claims of a request. A claim is an IP address, ClaimUnknown or
// ClaimPlainHTTP. No policy can name this key.
const ClaimsKey = "forwarding claims"

const (
	// ClaimUnknown says that the client has an unknown address. IpAddress and NotIpAddress then hold only in a Deny.
	ClaimUnknown = "unknown"
	// ClaimPlainHTTP says that the client did not use TLS.
	ClaimPlainHTTP = "http"
)

type claimsKey struct{}

// WithClaims returns the context of a request with these claims.
func WithClaims(ctx context.Context, claims []string) context.Context {
	return context.WithValue(ctx, claimsKey{}, claims)
}

// Claims returns the claims of the request with this context.
func Claims(ctx context.Context) []string {
	claims, _ := ctx.Value(claimsKey{}).([]string)
	return claims
}

// origin is where an evaluation assumes that the request comes from.
type origin struct {
	address string // "": that of the connection
	plain   bool   // without TLS, whatever the connection uses
	tested  bool   // a policy has asked for it
}

// ofOrigin returns the condition keys that the claims of a request replace.
func (e *evaluation) ofOrigin(key string) (values []string, known bool) {
	if e.origin == nil {
		return nil, false
	}
	switch key {
	case "aws:sourceip":
		e.origin.tested = true
		return e.one(e.origin.address), e.origin.address != ""
	case "aws:securetransport":
		e.origin.tested = true
		return e.one("false"), e.origin.plain
	case "s3:tlsversion":
		e.origin.tested = true
		return nil, e.origin.plain
	}
	return nil, false
}

// decide is Decide for the caller's own name. It returns the strictest verdict for all origins that the request may
// have. within reports whether the caller's boundaries and session policies allow the request.
func decide(id *Identity, owner string, ofResource *Policy, r *Request) (v Verdict, within bool) {
	var connection origin
	v, within = decideFrom(&connection, id, owner, ofResource, r)
	if !connection.tested {
		return v, within
	}
	claims := r.Keys.Condition(ClaimsKey)
	plain := slices.Contains(claims, ClaimPlainHTTP)
	for _, claim := range claims {
		if v.Decided == Deny {
			break
		}
		claimed := origin{address: claim, plain: plain}
		if claim == ClaimPlainHTTP {
			claimed.address = ""
		}
		other, otherWithin := decideFrom(&claimed, id, owner, ofResource, r)
		within = within && otherWithin
		switch {
		case other.Decided == Deny, v.Allowed && !other.Allowed:
			v = other
			v.By += claimed.describe()
		case v.Allowed && other.OfResource:
			v.OfResource = true // so that a public access block applies
		}
	}
	return v, within
}

// describe returns the end of the reason for a denial that only this origin has caused.
func (o origin) describe() string {
	switch o.address {
	case "":
		return " (a forwarding header says that the client did not use TLS)"
	case ClaimUnknown:
		return " (a proxy has forwarded the request without a valid address of its client: see --trusted-proxies)"
	}
	return " (a forwarding header names the client " + o.address + ": see --trusted-proxies)"
}
