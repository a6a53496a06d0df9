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
