package policy

import "slices"

// listedPrefixesMax limits the number of prefixes that ListedPrefixes returns.
const listedPrefixesMax = 1000

// ListedPrefixes returns the prefixes in conditions on s3:prefix in the policies of an identity, up to their first
// wildcard. An identity that cannot list a whole bucket may be able to list some of these. The caller checks which with
// Decide. owner is the account that owns the buckets.
func (id *Identity) ListedPrefixes(owner string) (list []string) {
	if id == nil {
		return nil
	}
	var value [1]string
	e := newEvaluation(id, owner, &Request{Action: "s3:ListBucket"})
	e.action, e.value = []byte("s3:listbucket"), &value
	for _, p := range id.Policies {
		for i := range p.statements {
			s := &p.statements[i]
			if s.deny || !s.hasAction(&e) {
				continue
			}
			for _, c := range s.conditions {
				if c.key != "s3:prefix" || c.negate || c.kind != text {
					continue
				}
				for _, v := range c.values {
					if prefix, ok := e.literalPrefix(v.text); ok && prefix != "" && !slices.Contains(list, prefix) && len(list) < listedPrefixesMax {
						list = append(list, prefix)
					}
				}
			}
		}
	}
	return list
}

// literalPrefix returns the part of a pattern before its first wildcard, with the values of variables.
func (e *evaluation) literalPrefix(pattern string) (string, bool) {
	filled, ok := e.fill(nil, pattern, resourceBytes)
	if i := slices.IndexFunc(filled, func(c byte) bool { return c == many || c == one }); i >= 0 {
		filled = filled[:i]
	}
	return string(filled), ok
}
