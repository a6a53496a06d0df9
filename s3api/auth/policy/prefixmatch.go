package policy

import (
	"bytes"
	"slices"
	"strings"
)

// This file decides requests with AllBelow or AllListings. In doubt, a Deny matches and an Allow does not.

// coversPrefix reports whether a pattern matches all keys with the request's prefix or, with some, at least one.
func (e *evaluation) coversPrefix(r *resource, some bool) bool {
	if usesVersion(r.pattern) {
		return some
	}
	pattern, ok := e.fill(nil, r.pattern, len(e.resource))
	if !ok {
		return false
	}
	prefix := e.resource
	if !r.whole {
		prefix = prefix[len(arnPrefix):]
	}
	switch {
	case some:
		return canMatchPrefix(pattern, prefix)
	case !bytes.HasSuffix(pattern, []byte{many}):
		return false
	case r.whole:
		return e.matchARN(pattern, prefix)
	}
	return e.match(pattern, prefix)
}

// canMatchPrefix reports whether a pattern matches any text with a prefix.
func canMatchPrefix(pattern, prefix []byte) bool {
	for _, c := range pattern {
		switch {
		case len(prefix) == 0, c == many:
			return true
		case c != one && c != prefix[0]:
			return false
		}
		for prefix = prefix[1:]; c == one && len(prefix) > 0 && prefix[0]&0xc0 == 0x80; { // the rest of a character
			prefix = prefix[1:]
		}
	}
	return len(prefix) == 0
}

// canHoldBelow reports whether a condition on s3:prefix may hold for a prefix that begins with the request's.
func (c *condition) canHoldBelow(e *evaluation) bool {
	given := e.values(c.key)
	if len(given) != 1 || c.kind != text {
		return false
	}
	prefix := []byte(given[0])
	return c.negate != slices.ContainsFunc(c.values, func(v value) bool {
		pattern, ok := e.fill(nil, v.text, len(prefix))
		switch {
		case !ok:
			return false
		case c.negate: // the value exempts all of them
			return bytes.HasSuffix(pattern, []byte{many}) && e.match(pattern, prefix)
		case c.test == equalsFold:
			return canMatchPrefix(bytes.ToLower(pattern), bytes.ToLower(prefix))
		}
		return canMatchPrefix(pattern, prefix)
	})
}

// variesByVersion reports whether a condition can hold for some versions and not for others.
func (c *condition) variesByVersion(e *evaluation) bool {
	return isVersionKey(c.key) && len(e.given(c.key)) == 0 || slices.ContainsFunc(c.values, func(v value) bool { return usesVersion(v.text) })
}

// isVersionKey reports whether a text begins with a condition key that describes a single version.
func isVersionKey(key string) bool {
	return strings.HasPrefix(key, "s3:existingobjecttag/") || strings.HasPrefix(key, "s3:versionid")
}

// usesVersion reports whether a pattern has a variable that describes a single version.
func usesVersion(pattern string) bool {
	return slices.ContainsFunc(strings.Split(pattern, string(open))[1:], isVersionKey)
}
