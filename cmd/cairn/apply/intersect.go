package apply

import (
	"slices"
	"strings"
)

// intersectPolicies returns a policy that allows only what both allow, and denies what either denies, or nil.
// Beyond sizeMax, it omits the Allow statements that the policies share only in part.
func intersectPolicies(before, after object, sizeMax int) object {
	before, _ = withoutDeletedPrincipals(before)
	denies := combinedDenies(before, after)
	var complete, partial []any
	for _, s := range statementsOf(after, "Allow") {
		if parts, whole := allowedParts(before, after, s); whole {
			complete = append(complete, s)
		} else {
			partial = append(partial, parts...)
		}
	}
	doc := withStatements(before.with(after), slices.Concat(denies, complete, partial))
	if policySize(doc) > sizeMax {
		return withStatements(doc, slices.Concat(denies, complete))
	}
	return doc
}

// combinedDenies returns the Deny statements of two policies.
func combinedDenies(before, after object) (all []any) {
	for _, s := range append(statementsOf(after, "Deny"), addedStatements(after, before, "Deny")...) {
		all = append(all, s)
	}
	return all
}

// allowedParts returns the parts of an Allow statement of doc that the other policy certainly has too, unless it has
// the whole statement.
func allowedParts(other, doc, statement object) (parts []any, whole bool) {
	if other.text("Version") != doc.text("Version") {
		return nil, false
	}
	key := canonicalText(statement)
	for _, s := range statementsOf(other, "Allow") {
		if part := intersectStatements(statement, s); part != nil {
			if canonicalText(part) == key {
				return nil, true
			}
			parts = append(parts, part)
		}
	}
	return parts, false
}

// intersectStatements returns a statement that applies only where both do, or nil. It compares actions, resources and
// AWS principals one by one. Everything else must be equal.
func intersectStatements(a, b object) object {
	if len(a) != len(b) {
		return nil
	}
	common := a.with(nil)
	for field, v := range a {
		switch {
		case canonicalText(v) == canonicalText(b[field]):
		case field == "Principal" && a.child(field) != nil:
			if common[field] = intersectStatements(a.child(field), b.child(field)); common.child(field) == nil {
				return nil
			}
		case field == "Action" || field == "Resource" || field == "AWS":
			values := coveredValues(field, oneOrMany(v), oneOrMany(b[field]))
			for _, value := range coveredValues(field, oneOrMany(b[field]), oneOrMany(v)) {
				if len(coveredValues(field, []any{value}, values)) == 0 {
					values = append(values, value)
				}
			}
			if common[field] = compactList(values); len(values) == 0 {
				return nil
			}
		default:
			return nil
		}
	}
	return common
}

// coveredValues returns the values of a statement's field that match nothing beyond one of the patterns.
func coveredValues(field string, values, patterns []any) []any {
	return slices.DeleteFunc(slices.Clone(values), func(value any) bool {
		return !slices.ContainsFunc(patterns, func(pattern any) bool { return covers(field, asText(pattern), asText(value)) })
	})
}

func covers(field, pattern, value string) bool {
	prefix, wild := strings.CutSuffix(pattern, "*")
	switch {
	case pattern == value:
		return true
	case !wild || !strings.HasPrefix(value, prefix):
		return false
	case field == "Action":
		const named = "s3:replicate" // wider patterns do not grant it: see policy.Request.Named
		return len(prefix) >= len(named) || !strings.HasPrefix(strings.ToLower(value), named)
	}
	return field == "Resource" && (prefix == "" || strings.Count(prefix, ":") >= 5) // an earlier * ends at the next colon
}
