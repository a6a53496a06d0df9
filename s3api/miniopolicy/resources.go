package miniopolicy

import (
	"strings"
)

const arnPrefix = "arn:aws:s3:::"

// isLimited reports whether a resource stands for less than everything.
func isLimited(resource string) bool { return resource != "*" && resource != arnPrefix+"*" }

// resources sets the resources of an S3 statement. It reports whether the statement can still apply to a request.
func (t *translator) resources(to *statement, s *original) bool {
	not := len(s.NotResource) > 0
	wide := t.deny != not // in case of doubt, a pattern must match more
	var list []string
	for _, name := range sorted(append(s.Resource, s.NotResource...)) {
		patterns, exact := resource(name, wide)
		for _, p := range patterns {
			if t.bucket != "" && p == "*" {
				list = append(list, arnPrefix+t.bucket, arnPrefix+t.bucket+"/*")
			} else if t.check(statement{Effect: to.Effect, Principal: to.Principal, Action: []string{"s3:*"}, Resource: []string{arnPrefix + p}}) == nil {
				list = append(list, arnPrefix+p)
			} else if t.bucket == "" { // in a bucket policy, it names another bucket
				if exact = false; wide {
					list = append(list, arnPrefix+"*")
				}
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
	switch list = sorted(list); {
	case not && len(list) > 0:
		to.NotResource = list
	case len(list) > 0:
		to.Resource = list
	case !not && (len(s.Resource) > 0 || !t.deny):
		return false
	case t.bucket != "":
		to.Resource = []string{arnPrefix + t.bucket, arnPrefix + t.bucket + "/*"}
	default:
		to.Resource = []string{arnPrefix + "*"}
	}
	return true
}

// resource returns the patterns of cairn for a resource, without arnPrefix. If they are not exact, they match more with
// wide, and less without it.
//
// MinIO compares a pattern with BUCKET/ for requests about a bucket, and cairn with BUCKET.
func resource(name string, wide bool) (patterns []string, exact bool) {
	if !isLimited(name) {
		return []string{"*"}, true
	}
	pattern, ofS3 := strings.CutPrefix(name, arnPrefix)
	pattern, understood := variables(pattern)
	switch {
	case (!ofS3 || !understood) && !wide:
		return nil, false
	case !ofS3:
		return []string{"*"}, false
	}
	bucket, rest, ofObjects := strings.Cut(pattern, "/")
	// A wildcard before the end can match the slash, so the pattern of the bucket would match some objects, too.
	inner := strings.ContainsAny(strings.TrimRight(bucket, "*"), "*?")
	switch {
	case !ofObjects && inner && !strings.HasSuffix(bucket, "*") && !wide:
		return nil, false
	case !ofObjects || strings.Trim(rest, "*") != "":
		return []string{pattern}, understood
	case !inner && (rest != "" || !strings.HasSuffix(bucket, "*")):
		return []string{bucket, pattern}, understood
	case wide:
		return []string{bucket, pattern}, false
	}
	return []string{pattern}, false
}

// variables translates the variables in a text. It replaces those that it does not understand with *.
func variables(text string) (out string, understood bool) {
	understood = true
	for {
		before, rest, found := strings.Cut(text, "${")
		if out += before; !found {
			return out, understood
		}
		var name string
		name, text, found = strings.Cut(rest, "}")
		if found && (name == "aws:username" || name == "aws:userid") {
			out += "${aws:username}"
		} else {
			out, understood = out+"*", false
		}
	}
}
