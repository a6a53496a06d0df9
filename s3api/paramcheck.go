package s3api

import (
	"strings"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

func notImplementedParam(name string) error {
	name = errs.Clip(name)
	return s3err.New(s3err.NotImplemented, "The query parameter "+name+" implies functionality that is not implemented.", s3err.Field{Name: "ResourceType", Value: name})
}

// checkParams rejects the query parameters that a change can neither honor nor ignore, and logs those that are ignored.
// parseParams has already rejected unknown subresources.
func (q *request) checkParams() error {
	for _, p := range q.params {
		amz := hasPrefixFold(p.name, "x-amz-")
		switch {
		case q.meansOtherOperation(p):
			return badValue(p.name, p.value, "The query parameter "+p.name+" belongs to another operation, but the rest of the request means "+
				q.op.name+". Add what that operation requires.")
		case q.misspelledSelector(p.name) != "":
			return badValue(p.name, p.value, "The query parameter "+p.name+" is unknown. Write it as "+q.misspelledSelector(p.name)+".")
		case p.name == q.op.sub, amz && q.hoisted, !amz && plainParam(p.name), protocolParam(p.name):
		case q.mayChange() && p.value != "" && isUnsafeToIgnore(p.name) && !harmlessParam(p) && q.r.Header.Get(p.name) != p.value:
			return notImplementedParam(p.name)
		case p.value != "": // a name alone is often a random text against caches, or a token
			q.h.ignored.params.log(q.h.cfg.Logger, "parameter", p.name, q.op.name)
		}
	}
	return nil
}

// harmlessParam reports whether a parameter only looks like a guarantee: it asks for what happens anyway, or is the
// token of a proxy's signed link.
func harmlessParam(p param) bool {
	return p == param{"overwrite", "true"} || p == param{"x-amz-acl", "private"} || p.name == "md5" || p.name == "hash"
}

// protocolParam reports whether a parameter belongs to Signature Version 2, S3 Control or an extension of MinIO.
func protocolParam(name string) bool {
	switch name {
	case "AWSAccessKeyId", "Expires", "Signature", "content-md5", "content-type", tagKeysParam, "metadata":
		return true
	}
	return false
}

// meansOtherOperation reports whether a parameter shows that the client does not want to replace or delete the object
// or bucket itself, although its request lacks the subresource.
func (q *request) meansOtherOperation(p param) bool {
	if !q.mayChange() || q.op.sub != "" || q.op.variant != "" {
		return false
	}
	if p.name == "x-id" && p.value != q.op.name {
		for _, op := range q.h.routes.ops {
			if op.name == p.value && op.method == q.op.method {
				return true
			}
		}
	}
	switch p.name {
	case "annotationName":
		return true
	case "partNumber":
		return q.op.name == "DeleteObject"
	case "offset":
		return q.op.name == "PutObject" && p.value != "0"
	case "id":
		return q.op.name == "DeleteBucket"
	}
	return false
}

// misspelledSelector returns the right name of a parameter that would select a version or subresource for a change,
// or "". If it were ignored, the change would hit the current object or the bucket instead.
func (q *request) misspelledSelector(name string) string {
	if !q.mayChange() || plainParam(name) || name == q.op.sub {
		return ""
	}
	for _, selector := range [...]string{"versionId", "partNumber", "annotationName"} {
		if sameLetters(name, selector) {
			return selector
		}
	}
	for _, op := range q.h.routes.ops {
		if op.scope == q.op.scope && op.sub != "" && sameLetters(name, op.sub) {
			return op.sub
		}
	}
	return ""
}

// sameLetters reports whether two names differ at most in case, hyphens and underscores.
func sameLetters(a, b string) bool {
	for ; ; a, b = a[1:], b[1:] {
		a, b = strings.TrimLeft(a, "-_"), strings.TrimLeft(b, "-_")
		if a == "" || b == "" || !strings.EqualFold(a[:1], b[:1]) {
			return a == b
		}
	}
}
