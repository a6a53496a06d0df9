package livetrace

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"cairn/s3api"
	"cairn/server/monitoring/audit"
	"cairn/server/status"
	"cairn/storage"
)

func matches(f *status.TraceFilter, c *s3api.Call) bool {
	switch {
	case c.Took < f.Slower, !matchesObject(f, c):
		return false
	case f.Errors && c.Status != 0 && c.Status < 400 && (c.ErrorCode == "" || c.Status >= 300): // a copy can fail after its 200
		return false
	case f.Denied && !audit.IsDenied(c.ErrorCode):
		return false
	case f.Action != "" && !isAction(c, f.Action):
		return false
	}
	id := c.Account.Identity
	return f.User == "" || f.User == c.AccessKey || f.User == userName(c) || id != nil && f.User == id.ARN
}

// matchesObject also considers the source of a copy, and each key of a batch.
func matchesObject(f *status.TraceFilter, c *s3api.Call) bool {
	selected := func(bucket, key string) bool {
		return (f.Bucket == "" || f.Bucket == bucket) && strings.HasPrefix(key, f.Prefix)
	}
	return selected(c.Bucket, c.Key) || selected(c.SourceBucket, c.SourceKey) ||
		slices.ContainsFunc(c.Keys, func(k s3api.KeyResult) bool { return selected(c.Bucket, k.Key) })
}

func isAction(c *s3api.Call, action string) bool {
	if service, name, ok := strings.Cut(action, ":"); ok {
		return strings.EqualFold(service, c.Service) && strings.EqualFold(name, c.Operation)
	}
	return strings.EqualFold(action, c.Operation)
}

func userName(c *s3api.Call) string {
	if id := c.Account.Identity; id != nil && !id.Root {
		return cmp.Or(id.Name, id.ARN)
	}
	return c.Account.DisplayName
}

// describe copies only what is known not to be secret. That excludes error messages, which may quote the request.
func describe(c *s3api.Call) *status.TracedRequest {
	r := &status.TracedRequest{
		Time: c.Received.UTC(), ID: c.ID, Service: c.Service, Operation: clientText(c.Operation),
		Bucket: clientText(c.Bucket), Key: clientText(c.Key), Client: clientText(c.SourceIP), UserAgent: clientText(c.UserAgent),
		Status: c.Status, ErrorCode: c.ErrorCode, BytesIn: c.BytesIn, BytesOut: c.BytesOut,
		Seconds: c.Took.Seconds(), FirstByteSeconds: c.Turned.Seconds(),
	}
	if c.Account.ID != "" { // an unverified access key may be a secret key in the wrong field
		r.User, r.AccessKey = userName(c), strings.Clone(c.AccessKey)
	}
	for i := 0; c.Params != nil; i++ {
		name, value, ok := c.Params.ParamAt(i)
		if !ok {
			break
		}
		switch name {
		case "prefix", "delimiter", "max-keys", "partNumber", "versionId":
			if r.Params == nil {
				r.Params = map[string]string{}
			}
			r.Params[strings.Clone(name)] = clientText(value)
		}
	}
	return r
}

// proof finds the query of a presigned URL. A client that escapes the URL twice sends it as a part of the key.
var proof = regexp.MustCompile(`(?i)(signature|security-token)(=|%(25)*3D)`)

// clientText returns a limited copy of text that a client has chosen.
func clientText(text string) string {
	text = text[:min(len(text), storage.KeyBytesMax)]
	if strings.ContainsAny(text, "=%") {
		if at := proof.FindStringIndex(text); at != nil {
			return text[:at[1]] + "REDACTED"
		}
	}
	return strings.Clone(text)
}
