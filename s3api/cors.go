package s3api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// A browser lets a page read responses from another origin only if their headers allow that. The bucket's CORS rules
// determine these headers. They do not affect permissions, which depend on signatures and authorization.

// corsWait limits how long a response waits for the bucket's rules. They are available immediately, unless this node is
// cut off.
const corsWait = 250 * time.Millisecond

// notAllowed is AWS's sentence, with its spelling.
const notAllowed = "CORSResponse: This CORS request is not allowed. This is usually because the evalution of Origin, request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec."

// corsVary contains the headers on which responses depend if there are rules, so that caches keep the responses apart.
const corsVary = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"

func corsSetting() setting {
	return setting{
		sub: "cors", get: "GetBucketCors", put: "PutBucketCors", del: "DeleteBucketCors", read: "s3:GetBucketCORS", write: "s3:PutBucketCORS",
		absent: s3err.NoSuchCORSConfiguration, kept: named(objects.CORSSetting, "CORSConfiguration", parseCORS, func(w *s3xml.Writer, kept []byte) { w.CORS(corsRules(kept)) }),
	}
}

// parseCORS converts a document to its stored format.
func parseCORS(doc []byte) ([]byte, error) {
	bad := func(message string) ([]byte, error) { return nil, s3err.New(s3err.InvalidRequest, message) }
	rules, err := s3xml.ParseCORS(doc)
	var many *s3xml.TooMany
	switch {
	case errors.As(err, &many):
		return bad("A CORS configuration has at most " + strconv.Itoa(many.Max) + " rules.")
	case err != nil:
		return nil, xmlError(err)
	}
	for _, r := range rules {
		for _, m := range r.Methods {
			switch m {
			case http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodHead:
			default:
				return bad("Found unsupported HTTP method in CORS config. Unsupported method is " + errs.Clip(m))
			}
		}
		for _, o := range r.Origins {
			if strings.Count(o, "*") > 1 {
				return bad(`AllowedOrigin "` + errs.Clip(o) + `" can not have more than one wildcard.`)
			}
		}
		for _, h := range r.Headers {
			if strings.Count(h, "*") > 1 {
				return bad(`AllowedHeader "` + errs.Clip(h) + `" can not have more than one wildcard.`)
			}
		}
		for _, h := range r.Expose {
			if !headerName(strings.ToLower(h)) || strings.Contains(h, "*") {
				return bad(`ExposeHeader "` + errs.Clip(h) + `" is not the name of a header. Wildcards are not supported there.`)
			}
		}
		if len(r.ID) > 255 {
			return bad("The ID of a CORS rule can have up to 255 characters.")
		}
	}
	kept, err := json.Marshal(rules)
	if err == nil && len(kept) > corsBytesMax {
		return nil, s3err.Exceeded(s3err.EntityTooLarge, corsBytesMax, "bytes for a CORS configuration")
	}
	return kept, err
}

// corsBytesMax limits the rules of a bucket, as at S3.
const corsBytesMax = 64 << 10

// corsRules returns the rules that parseCORS has encoded; none if they cannot be read.
func corsRules(kept []byte) (rules []s3xml.CORSRule) {
	if json.Unmarshal(kept, &rules) != nil {
		return nil
	}
	return rules
}

// applyCORS sets the headers that let the requesting page read the response, whatever its result, if the bucket's
// rules allow that.
func (q *request) applyCORS() {
	origin := q.hdr("Origin")
	if origin == "" || q.op.name == opPreflight {
		return
	}
	ctx, cancel := context.WithTimeout(q.r.Context(), corsWait)
	defer cancel()
	kept, err := q.storedCORS(ctx)
	if err != nil || kept == nil {
		if err == nil && q.allowByDefault(origin) {
			q.kept = len(q.headers)
		}
		return
	}
	method := q.r.Method
	if m := q.hdr("Access-Control-Request-Method"); m != "" {
		method = m
	}
	if rule := findCORS(corsRules(kept), origin, method, nil); rule != nil {
		q.allow(rule, origin, nil)
	} else {
		q.set("Vary", corsVary)
	}
	q.kept = len(q.headers)
}

// storedCORS returns the rules that apply to the request; nil if there are none. For MinIO's clients, a bucket that
// does not exist is one without rules, so that a page can create it or read the error.
func (q *request) storedCORS(ctx context.Context) ([]byte, error) {
	if !validBucketName(q.bucket) {
		return nil, nil
	}
	kept, err := q.h.backend.CORS(ctx, q.bucket)
	if q.h.cfg.MinIO != nil && errs.Is(err, errs.NoSuchBucket) {
		return nil, nil
	}
	return kept, err
}

// preflight handles the request that a browser sends before that of a page, to find out whether the page's request is
// allowed. It has no signature.
func preflight(q *request) (*response, error) {
	origin, method := q.hdr("Origin"), q.hdr("Access-Control-Request-Method")
	switch {
	case q.bucket == "" && q.h.cfg.MinIO == nil:
		return nil, s3err.New(s3err.AccessForbidden, "")
	case origin == "":
		return nil, s3err.New(s3err.BadRequest, "Insufficient information. Origin request header needed.")
	case method == "":
		return nil, s3err.New(s3err.BadRequest, "Invalid Access-Control-Request-Method: null")
	}
	kept, err := q.storedCORS(q.r.Context())
	if err != nil {
		return nil, err
	}
	kind := "BUCKET"
	if q.key != "" {
		kind = "OBJECT"
	}
	fields := []s3err.Field{{Name: "Method", Value: errs.Clip(method)}, {Name: "ResourceType", Value: kind}}
	headers := []string{}
	for h := range strings.SplitSeq(q.hdr("Access-Control-Request-Headers"), ",") {
		if h = strings.ToLower(strings.TrimSpace(h)); h != "" {
			headers = append(headers, h)
		}
	}
	switch {
	case kept == nil && q.h.cfg.MinIO != nil:
		return q.preflightByDefault(origin, headers)
	case kept == nil:
		return nil, s3err.New(s3err.AccessForbidden, "", fields...)
	}
	rule := findCORS(corsRules(kept), origin, method, headers)
	if rule == nil {
		return nil, s3err.Explain(s3err.AccessForbidden, notAllowed, "No CORS rule of the bucket allows this method with these headers to pages of this origin.", fields...)
	}
	q.allow(rule, origin, headers)
	return q.ok(), nil
}

// allow sets the headers with which a browser lets a page of origin send its request, with these headers, and read the
// response.
func (q *request) allow(rule *s3xml.CORSRule, origin string, headers []string) {
	if matchOrigin(rule, origin) == "*" {
		q.set("Access-Control-Allow-Origin", "*")
	} else {
		q.set("Access-Control-Allow-Origin", origin)
		q.set("Access-Control-Allow-Credentials", "true")
	}
	q.set("Access-Control-Allow-Methods", strings.Join(rule.Methods, ", "))
	if len(headers) > 0 {
		q.set("Access-Control-Allow-Headers", strings.Join(headers, ", "))
	}
	if len(rule.Expose) > 0 {
		q.set("Access-Control-Expose-Headers", strings.Join(rule.Expose, ", "))
	}
	if rule.MaxAge != nil {
		q.set("Access-Control-Max-Age", itoa(int64(*rule.MaxAge)))
	}
	q.set("Vary", corsVary)
}

// findCORS returns the first rule that allows a page of origin to use method with headers, which are in lower case; nil
// if there is none.
func findCORS(rules []s3xml.CORSRule, origin, method string, headers []string) *s3xml.CORSRule {
next:
	for i := range rules {
		r := &rules[i]
		if !slices.Contains(r.Methods, method) || matchOrigin(r, origin) == "" {
			continue
		}
		for _, h := range headers {
			if !headerName(h) || !slices.ContainsFunc(r.Headers, func(p string) bool { return starMatch(strings.ToLower(p), h) }) {
				continue next
			}
		}
		return r
	}
	return nil
}

// matchOrigin returns the first of the rule's origins that matches this one, or "".
func matchOrigin(r *s3xml.CORSRule, origin string) string {
	for _, o := range r.Origins {
		if starMatch(o, origin) {
			return o
		}
	}
	return ""
}

// starMatch compares s with a pattern in which one * matches any text.
func starMatch(pattern, s string) bool {
	before, after, star := strings.Cut(pattern, "*")
	if !star {
		return pattern == s
	}
	return len(s) >= len(before)+len(after) && strings.HasPrefix(s, before) && strings.HasSuffix(s, after)
}
