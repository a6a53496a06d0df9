package policy

import (
	"slices"
	"strings"
)

// TestsKey reports whether a condition of the policy, which may be nil, depends on a key.
func (p *Policy) TestsKey(key string) bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return slices.ContainsFunc(s.conditions, func(c condition) bool { return strings.EqualFold(c.key, key) })
	})
}

// ExcludesByKey reports whether the policy, which may be nil, can reject a caller for having a value of a key. Such a
// caller would gain from omitting the key.
func (p *Policy) ExcludesByKey(key string) bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return slices.ContainsFunc(s.conditions, func(c condition) bool { return strings.EqualFold(c.key, key) && (s.deny || c.negate) })
	})
}

// HasDeny reports whether a statement of the policy denies something.
func (p *Policy) HasDeny() bool {
	return slices.ContainsFunc(p.statements, func(s statement) bool { return s.deny })
}
