package miniopolicy

import (
	"slices"
	"strings"
)

const arnPrefix = "arn:aws:s3:::"

// isLimited reports whether a resource stands for less than everything.
func isLimited(resource string) bool { return resource != "*" && resource != arnPrefix+"*" }

// scope is the resources of an S3 statement.
type scope struct {
	patterns []string // of cairn, without arnPrefix
	not      bool     // the statement applies to all other resources
}

// scopeOf translates the resources of a statement.
func (t *translator) scopeOf(s *minioStatement) scope {
	sc := scope{not: len(s.NotResource) > 0 || len(s.Resource) == 0 && t.deny}
	wide := t.deny != sc.not // in case of doubt, a pattern must match more
	for _, name := range sorted(append(s.Resource, s.NotResource...)) {
		patterns, exact := t.resource(name, wide)
		for _, p := range patterns {
			literal, _, wild := strings.Cut(strings.ReplaceAll(p, "?", "*"), "*")
			switch {
			case t.check(t.statementFor(scope{patterns: []string{p}}, statement{Action: []string{"s3:*"}})) == nil:
				sc.patterns = append(sc.patterns, p)
			case t.bucket != "" && !(wild && strings.HasPrefix(t.bucket, literal)): // it names another bucket
			case wide:
				sc.patterns, exact = append(sc.patterns, "*"), false
			default:
				exact = false
			}
		}
		switch {
		case exact:
		case t.deny:
			t.note("cairn cannot match the resource %s exactly, so the statement denies more", name)
		default:
			t.note("cairn cannot match the resource %s exactly, so the statement allows less", name)
		}
	}
	return sc
}

// statementFor returns a statement with the current effect and these resources. It has none if it applies to no
// request.
func (t *translator) statementFor(sc scope, s statement) statement {
	if s.Effect = "Allow"; t.deny {
		s.Effect = "Deny"
	}
	if t.bucket != "" {
		s.Principal = wildcardPrincipal()
	}
	if sc.not && len(sc.patterns) == 0 {
		sc = scope{patterns: []string{"*"}}
	}
	var list []string
	for _, p := range sc.patterns {
		if t.bucket != "" && p == "*" {
			list = append(list, arnPrefix+t.bucket, arnPrefix+t.bucket+"/*")
		} else {
			list = append(list, arnPrefix+p)
		}
	}
	if sc.not {
		s.NotResource = sorted(list)
	} else {
		s.Resource = sorted(list)
	}
	return s
}

// hasAllObjects reports whether the scope has all objects of its buckets, and no others.
func (sc scope) hasAllObjects() bool {
	for _, p := range sc.patterns {
		bucket, rest, ofObjects := strings.Cut(p, "/")
		has := func(other string) bool { return slices.Contains(sc.patterns, other) }
		if hasInnerWildcard(bucket) || ofObjects && (rest != "*" || !has(bucket)) || !ofObjects && !strings.HasSuffix(p, "*") && !has(p+"/*") {
			return false
		}
	}
	return true
}

// objects returns the objects of the buckets in the scope. In case of doubt, it returns more for a Deny.
func (sc scope) objects(deny bool) scope {
	out := scope{not: sc.not}
	for _, p := range sc.patterns {
		if !strings.Contains(p, "/") && (deny != sc.not || !hasInnerWildcard(p)) {
			out.patterns = append(out.patterns, p+"/*")
		}
	}
	return out
}

// Resources of ListBuckets. Both stores first decide about the whole list, and otherwise about each bucket. The name in
// the first decision is empty.
const anyBucket = "?*"

// hasList reports whether the scope includes the whole list of buckets.
func (sc scope) hasList() bool { return slices.Contains(sc.patterns, "*") != sc.not }

// buckets returns the scope without the whole list of buckets. It reports whether that is possible.
func (sc scope) buckets() (_ scope, ok bool) {
	switch {
	case !sc.hasList():
		return sc, true
	case sc.not:
		return sc, false
	}
	return scope{patterns: []string{anyBucket}}, true
}

// hasInnerWildcard reports whether a pattern for buckets has a wildcard before its end. That can match the slash, so
// the pattern also matches some objects of other buckets.
func hasInnerWildcard(bucket string) bool {
	return strings.ContainsAny(strings.TrimRight(bucket, "*"), "*?")
}

// resource returns the patterns of cairn for a resource, without arnPrefix. If they are not exact, they match more with
// wide, and less without it.
func (t *translator) resource(name string, wide bool) (patterns []string, exact bool) {
	if !isLimited(name) {
		return []string{"*"}, true
	}
	pattern, ofS3 := strings.CutPrefix(name, arnPrefix)
	pattern, exact = translateVariables(pattern)
	stem := strings.TrimRight(pattern, "*")
	open, wild, ofObjects := stem != pattern, strings.ContainsAny(pattern, "*?"), strings.Contains(pattern, "/")
	switch {
	case (!ofS3 || !exact) && !wide:
		return nil, false
	case !ofS3:
		return []string{"*"}, false
	case open && (stem == "" || stem == "?"):
		return []string{"*"}, exact
	case ofObjects && !wild && !strings.HasSuffix(pattern, "/"): // MinIO also compares the key without a slash at its end
		return []string{pattern, pattern + "/"}, exact
	case t.bucket != "":
		return []string{pattern}, exact
	}
	// For requests about a bucket, MinIO compares the policies of users with BUCKET/, and cairn compares with BUCKET.
	if surplus := wild && !open && !ofObjects; !surplus || wide {
		patterns, exact = []string{pattern}, exact && !surplus
	} else {
		exact = false
	}
	bucket := stem[:max(len(stem)-1, 0)]
	switch {
	case !strings.HasSuffix(stem, "/") && !strings.HasSuffix(stem, "?") || strings.Contains(bucket, "/"):
		return patterns, exact
	case !hasInnerWildcard(bucket) && (open || !strings.HasSuffix(bucket, "*")):
		return append(patterns, bucket), exact
	case wide:
		return append(patterns, bucket), false
	}
	return patterns, false
}

// translateVariables translates the variables in a text. It replaces those that it does not understand with *.
func translateVariables(text string) (out string, understood bool) {
	understood = true
	for {
		before, rest, found := strings.Cut(text, "${")
		if out += before; !found {
			return out, understood
		}
		var name string
		name, text, found = strings.Cut(rest, "}")
		if found && (name == "aws:username" || name == "aws:userid" || name == "ldap:username") { // MinIO ignores the prefix
			out += "${aws:username}"
		} else {
			out, understood = out+"*", false
		}
	}
}
