package notification

import "strings"

// wildcards contains the special characters of MinIO's filters: * stands for any text, and ? for one byte.
const wildcards = "*?"

// pattern is a filter of MinIO, split at its stars. It has at least two parts.
type pattern []string

// minioSpan returns the keys that a prefix and a suffix select at MinIO.
func minioSpan(prefix, suffix string) span {
	text := prefix + "*" + suffix
	s := span{prefix: text[:strings.IndexAny(text, wildcards)], pattern: strings.Split(text, "*")}
	if !strings.Contains(text, "?") { // otherwise, a key can end earlier: see matches
		s.suffix = s.pattern[len(s.pattern)-1]
	}
	return s
}

// matches reports whether the pattern selects a key. As at MinIO, that includes a key that ends where the pattern has
// a ?. It does not backtrack, so the product of the two lengths limits its time.
func (p pattern) matches(key string) bool {
	first, last := p[0], p[len(p)-1]
	n := matchedBytes(first, key)
	if n < len(first) {
		return first[n] == '?'
	}
	key = key[n:]
	for _, part := range p[1 : len(p)-1] {
		if endsAtWildcard(part, key) {
			return true
		}
		for ; matchedBytes(part, key) < len(part); key = key[1:] {
			if len(key) <= len(part) {
				return false
			}
		}
		key = key[len(part):]
	}
	return endsWith(last, key) || endsAtWildcard(last, key)
}

// matchedBytes returns how many bytes at the start of key match a part of a pattern.
func matchedBytes(part, key string) (n int) {
	for n < len(part) && n < len(key) && (part[n] == '?' || part[n] == key[n]) {
		n++
	}
	return n
}

func endsWith(part, key string) bool {
	return len(key) >= len(part) && matchedBytes(part, key[len(key)-len(part):]) == len(part)
}

// endsAtWildcard reports whether key ends with the text before a ? of part.
func endsAtWildcard(part, key string) bool {
	for i := range len(part) {
		if part[i] == '?' && endsWith(part[:i], key) {
			return true
		}
	}
	return false
}
