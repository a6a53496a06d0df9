package sigv4

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// PresignedV2 is a URL presigned with Signature Version 2 (AWSAccessKeyId, Expires, Signature). By default, boto3 and
// aws-cli 1 still create this form for custom endpoints. It is the only form of presigned URL that is accepted for
// version 2. It signs the method, the path, Content-MD5, Content-Type, every x-amz-* header and the parameters that
// select the operation, but neither the host nor the body.
type PresignedV2 struct {
	AccessKey string
	Expires   time.Time

	expires   string // as signed
	signature []byte // 20 bytes
}

// ParseV2 parses the claims of a request. ok is false if the URL has another form; then use Parse.
func ParseV2(r *Request) (p PresignedV2, ok bool, err *Error) {
	if !strings.Contains(r.Query, "AWSAccessKeyId=") || strings.Contains(r.Query, "X-Amz-Algorithm=") || len(r.Header["Authorization"]) > 0 {
		return p, false, nil
	}
	refuse := func(message string) (PresignedV2, bool, *Error) {
		return p, true, &Error{Code: "AccessDenied", Message: message}
	}
	query, perr := url.ParseQuery(r.Query)
	if perr != nil {
		return p, true, &Error{Code: "InvalidURI"}
	}
	for _, name := range []string{"AWSAccessKeyId", "Expires", "Signature"} {
		if len(query[name]) != 1 || query.Get(name) == "" {
			return refuse("Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters")
		}
	}
	// The signed text is not escaped. So a value that could be read as the end of a line or as another parameter is
	// rejected. Otherwise, the signature of one request would also be valid for another one.
	for _, pair := range subResources(r.Query) {
		if name, value, _ := strings.Cut(pair, "="); hidesSubResource(value) {
			return p, true, &Error{Code: "InvalidRequest", Message: "The value of " + name + " cannot be distinguished from another parameter in the string that Signature Version 2 signs. Please use AWS4-HMAC-SHA256."}
		}
	}
	// Each parameter replaces a header, of which the request has only one. With two, the signed one could differ from the
	// one that is used.
	seen := map[string]bool{}
	for name, values := range query {
		lower := strings.ToLower(name)
		if !strings.HasPrefix(lower, "x-amz-") {
			continue
		}
		if !headerName(name) || strings.ContainsAny(values[0], "\r\n") {
			return p, true, &Error{Code: "InvalidRequest", Message: "The query parameter " + strconv.Quote(clip(name)) + " stands for a header and must have the name and value of one"}
		}
		if seen[lower] || len(values) > 1 {
			return p, true, &Error{Code: "InvalidRequest", Message: "The query parameter " + clip(lower) + " is given more than once"}
		}
		seen[lower] = true
	}
	p.AccessKey, p.expires = query.Get("AWSAccessKeyId"), query.Get("Expires")
	if len(p.AccessKey) > accessKeyMax {
		return refuse("The access key is too long: the limit is " + strconv.Itoa(accessKeyMax) + " bytes")
	}
	seconds, nerr := strconv.ParseInt(p.expires, 10, 64)
	if nerr != nil || seconds < 0 || seconds > 1<<40 {
		return refuse("Invalid date (should be seconds since epoch): " + clip(p.expires))
	}
	p.Expires = time.Unix(seconds, 0)
	p.signature, perr = base64.StdEncoding.DecodeString(query.Get("Signature"))
	if perr != nil || len(p.signature) != sha1.Size {
		return p, true, &Error{Code: "SignatureDoesNotMatch"}
	}
	return p, true, nil
}

// Check returns an error if the URL is expired or was not signed with the secret. bucket is the one in the host name
// (virtual-host style), or "".
func (p *PresignedV2) Check(r *Request, bucket, secret string, now time.Time) *Error {
	if now.After(p.Expires) {
		return &Error{Code: "AccessDenied", Message: "Request has expired", Fields: []Field{
			{"Expires", p.Expires.UTC().Format(time.RFC3339)}, {"ServerTime", now.UTC().Format(time.RFC3339)}}}
	}
	text := p.stringToSign(r, bucket)
	if !signsV2(p.signature, text, secret) && !signsV2(p.signature, p.stringToSign(bare(r), bucket), secret) {
		return mismatch(p.AccessKey, text, base64.StdEncoding.EncodeToString(p.signature))
	}
	return nil
}

func signsV2(signature []byte, text, secret string) bool {
	mac := hmac.New(sha1.New, []byte(secret))
	mac.Write([]byte(text))
	return hmac.Equal(mac.Sum(nil), signature)
}

// bare returns the request without the = of empty parameters, which means the same. minio-go sends ?uploads= but signs
// ?uploads.
func bare(r *Request) *Request {
	pairs := strings.Split(r.Query, "&")
	for i, pair := range pairs {
		if name, value, _ := strings.Cut(pair, "="); value == "" {
			pairs[i] = name
		}
	}
	same := *r
	same.Query = strings.Join(pairs, "&")
	return &same
}

func (p *PresignedV2) stringToSign(r *Request, bucket string) string {
	var b strings.Builder
	line := func(s string) { b.WriteString(s); b.WriteByte('\n') }
	line(r.Method)
	line(strings.TrimSpace(r.Header.Get("Content-Md5")))
	line(strings.TrimSpace(r.Header.Get("Content-Type")))
	line(p.expires)
	query, _ := url.ParseQuery(r.Query) // checked by ParseV2
	// x-amz-* parameters in the URL can replace headers.
	amz := map[string]string{}
	for name, values := range query {
		if lower := strings.ToLower(name); strings.HasPrefix(lower, "x-amz-") {
			amz[lower] = values[0] // there is only one
		}
	}
	for name, values := range r.Header {
		if strings.HasPrefix(name, "X-Amz-") {
			trimmed := make([]string, len(values))
			for i, v := range values {
				trimmed[i] = strings.TrimSpace(v)
			}
			amz[strings.ToLower(name)] = strings.Join(trimmed, ",")
		}
	}
	names := make([]string, 0, len(amz))
	for name := range amz {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		line(name + ":" + amz[name])
	}
	if bucket != "" {
		b.WriteString("/" + bucket)
	}
	b.WriteString(r.Path)
	separator := byte('?')
	for _, pair := range subResources(r.Query) {
		b.WriteByte(separator)
		b.WriteString(pair)
		separator = '&'
	}
	return b.String()
}

// subResources returns the parameters that version 2 signs, decoded and sorted by name. It compares the decoded names,
// as the request handler does. Otherwise, version%49d would select a version without being signed.
func subResources(query string) []string {
	var pairs []string
	for part := range strings.SplitSeq(query, "&") {
		name, value, hasValue := strings.Cut(part, "=")
		name = string(appendDecoded(nil, name, true))
		if !signedByV2(name) {
			continue
		}
		if hasValue {
			name += "=" + string(appendDecoded(nil, value, true))
		}
		pairs = append(pairs, name)
	}
	slices.SortFunc(pairs, func(a, b string) int {
		a, _, _ = strings.Cut(a, "=")
		b, _, _ = strings.Cut(b, "=")
		return strings.Compare(a, b)
	})
	return pairs
}

// hidesSubResource reports whether a value continues like another signed parameter.
func hidesSubResource(value string) bool {
	for {
		_, rest, ok := strings.Cut(value, "&")
		if !ok {
			return false
		}
		if end := strings.IndexAny(rest, "=&"); signedByV2(rest) || end >= 0 && signedByV2(rest[:end]) {
			return true
		}
		value = rest
	}
}

// headerName reports whether HTTP allows a header with this name.
func headerName(s string) bool {
	for i := 0; i < len(s); i++ {
		if c := s[i]; !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("!#$%&'*+-.^_`|~", c) >= 0) {
			return false
		}
	}
	return s != ""
}

// signedByV2 reports whether a parameter selects or changes the operation.
func signedByV2(name string) bool {
	switch name {
	case "accelerate", "acl", "analytics", "cors", "defaultObjectAcl", "delete", "encryption", "inventory", "legal-hold", "lifecycle", "location",
		"logging", "metrics", "notification", "object-lock", "ownershipControls", "partNumber", "policy", "policyStatus", "publicAccessBlock",
		"replication", "requestPayment", "restore", "retention", "select", "select-type", "storageClass", "tagging", "torrent", "uploadId", "uploads",
		"versionId", "versioning", "versions", "website",
		"response-cache-control", "response-content-disposition", "response-content-encoding", "response-content-language", "response-content-type", "response-expires":
		return true
	}
	return false
}
