package s3api

import (
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Limits on what is stored with an object.
const (
	userMetadataMax   = 2 << 10 // S3: bytes of names (without x-amz-meta-) and values
	contentHeadersMax = 8 << 10 // bytes of Content-Type, Cache-Control and the like together
)

// plainAttributes returns the attributes that the client specifies for an object, without tags and lock: see
// attributes.
func (q *request) plainAttributes() (*metapb.Attributes, error) {
	a := &metapb.Attributes{}
	size := 0
	text := func(canonical string) string {
		s := strings.Join(q.r.Header[canonical], ",")
		size += len(utf8Header(s))
		return s
	}
	ct := headerKV("", text("Content-Type"))
	a.ContentType, a.RawContentType = ct.Value, ct.Raw
	for _, name := range [...]string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires"} {
		if _, ok := q.r.Header[name]; !ok {
			continue
		}
		v := text(name)
		if name == "Content-Encoding" {
			v = withoutChunked(v)
		}
		if v != "" {
			a.Headers = append(a.Headers, headerKV(name, v))
		}
	}
	if size > contentHeadersMax {
		return nil, s3err.Exceeded(s3err.MetadataTooLarge, contentHeadersMax, "bytes for Content-Type, Content-Disposition and the other content headers together",
			s3err.Field{Name: "Size", Value: itoa(int64(size))}, s3err.Field{Name: "MaxSizeAllowed", Value: itoa(contentHeadersMax)})
	}
	redirect, err := q.redirect()
	if err != nil {
		return nil, err
	}
	if redirect != nil {
		a.Headers = append(a.Headers, redirect)
	}
	if err := q.userMetadata(a); err != nil {
		return nil, err
	}
	a.StorageClass, err = q.storageClass()
	return a, err
}

// redirectHeader specifies where a website redirects requests for an object.
const redirectHeader = "x-amz-website-redirect-location"

// redirect reads redirectHeader; nil: there is none.
func (q *request) redirect() (*metapb.KV, error) {
	v := q.hdr("X-Amz-Website-Redirect-Location")
	if v == "" {
		return nil, nil
	}
	if len(v) > userMetadataMax {
		return nil, s3err.Exceeded(s3err.InvalidRedirectLocation, userMetadataMax, "bytes")
	}
	if !(v[0] == '/' || strings.HasPrefix(v, "http://") || strings.HasPrefix(v, "https://")) {
		return nil, s3err.New(s3err.InvalidRedirectLocation, "")
	}
	return headerKV(redirectHeader, v), nil
}

func (q *request) userMetadata(a *metapb.Attributes) error {
	const prefix = "X-Amz-Meta-"
	size := 0
	for name, values := range q.r.Header {
		if len(name) <= len(prefix) || name[:len(prefix)] != prefix {
			continue
		}
		kv := headerKV(strings.ToLower(name[len(prefix):]), strings.Join(values, ","))
		size += len(kv.Name) + len(kv.Value)
		a.User = append(a.User, kv)
	}
	if size > userMetadataMax {
		return s3err.Exceeded(s3err.MetadataTooLarge, userMetadataMax, "bytes of user metadata", s3err.Field{Name: "Size", Value: itoa(int64(size))}, s3err.Field{Name: "MaxSizeAllowed", Value: itoa(userMetadataMax)})
	}
	slices.SortFunc(a.User, func(x, y *metapb.KV) int { return strings.Compare(x.Name, y.Name) })
	return nil
}

// headerKV returns a header as it is stored. A value that is not UTF-8 is later returned as it was sent, whatever it
// means.
func headerKV(name, value string) *metapb.KV {
	kv := &metapb.KV{Name: name, Value: utf8Header(value)}
	if kv.Value != value {
		kv.Raw = []byte(value)
	}
	return kv
}

// sent returns the value of a stored header as the client sent it.
func sent(value string, raw []byte) string {
	if len(raw) > 0 {
		return string(raw)
	}
	return value
}

// utf8Header returns a header value as text. Bytes that are not UTF-8 are interpreted as Latin-1, HTTP's old default,
// because stored strings must be UTF-8.
func utf8Header(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	b := make([]byte, 0, 2*len(s))
	for i := 0; i < len(s); i++ {
		b = utf8.AppendRune(b, rune(s[i]))
	}
	return string(b)
}

// withoutChunked removes aws-chunked, which describes how the body was sent, not what it is.
func withoutChunked(v string) string {
	if !strings.Contains(v, "aws-chunked") {
		return v
	}
	var keep []string
	for e := range strings.SplitSeq(v, ",") {
		if e = strings.TrimSpace(e); e != "aws-chunked" && e != "" {
			keep = append(keep, e)
		}
	}
	return strings.Join(keep, ",")
}

// storageClass returns the requested class; "" is STANDARD.
func (q *request) storageClass() (string, error) {
	v := q.r.Header["X-Amz-Storage-Class"]
	if len(v) == 0 || v[0] == "" {
		return "", nil
	}
	switch c := storage.StorageClass(v[0]); {
	case c == storage.Standard, c == storage.ReducedRedundancy: // it is stored, and shown, as STANDARD
		return "", nil
	case storable(c):
		return v[0], nil
	case knownClass(c):
		return "", s3err.New(s3err.NotImplemented, "The storage class "+v[0]+" is not implemented.", s3err.Field{Name: "StorageClassRequested", Value: v[0]})
	}
	return "", s3err.New(s3err.InvalidStorageClass, "", s3err.Field{Name: "StorageClassRequested", Value: errs.Clip(v[0])})
}

// storable reports whether objects can be written to a class, in addition to STANDARD.
func storable(c storage.StorageClass) bool {
	return c != storage.Standard && c.Supported()
}

// knownClass reports whether S3 has a class that cairn does not have.
func knownClass(c storage.StorageClass) bool {
	switch c {
	case "OUTPOSTS", "SNOW", "EXPRESS_ONEZONE", "FSX_OPENZFS", "FSX_ONTAP",
		"AWS_BACKUP_WARM", "AWS_BACKUP_LOW_COST_WARM":
		return true
	}
	return false
}

// etagList reads If-Match and If-None-Match: a list of quoted ETags, or "*".
func etagList(values []string) []string {
	var out []string
	for _, v := range values {
		for e := range strings.SplitSeq(v, ",") {
			if e = unquote(strings.TrimPrefix(strings.TrimSpace(e), "W/")); e != "" {
				out = append(out, e)
			}
		}
	}
	return out
}

// unquote removes the quotes of an ETag, if it has any.
func unquote(s string) string {
	if len(s) >= 2 && s[0] == '"' && s[len(s)-1] == '"' {
		return s[1 : len(s)-1]
	}
	return s
}

// readConditions returns the If-* headers of a read. An If-Modified-Since that is not a date is ignored, as in HTTP and
// at S3, because the entire object is always a correct response. An If-Unmodified-Since that is not a date is rejected,
// because its sender does not want a later version.
func (q *request) readConditions() (c objects.Conditions, err error) {
	h := q.r.Header
	c.IfMatch, c.IfNoneMatch = etagList(h["If-Match"]), etagList(h["If-None-Match"])
	if v := q.hdr("If-Modified-Since"); v != "" {
		c.IfModifiedSince, _ = parseDate(v)
	}
	if v := q.hdr("If-Unmodified-Since"); v != "" {
		if c.IfUnmodifiedSince, err = parseDate(v); err != nil {
			return c, notDate("if-unmodified-since", v)
		}
	}
	return c, nil
}

func notDate(name, value string) error {
	return badValue(name, value, "The "+name+" header is not a date. Write it like "+http.TimeFormat+".")
}

// writeConditions returns the If-* headers of a write that contain ETags. Dates have no meaning there, so they are
// rejected.
func (q *request) writeConditions() (objects.Conditions, error) {
	h := q.r.Header
	for _, name := range [...]string{"If-Modified-Since", "If-Unmodified-Since"} {
		if _, ok := h[name]; ok {
			return objects.Conditions{}, notImplementedHeader(name)
		}
	}
	return objects.Conditions{IfMatch: etagList(h["If-Match"]), IfNoneMatch: etagList(h["If-None-Match"])}, nil
}

// unconditional rejects conditions for a write where S3 has none.
func (q *request) unconditional() error {
	for _, name := range [...]string{"If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since"} {
		if _, ok := q.r.Header[name]; ok {
			return notImplementedHeader(name)
		}
	}
	return nil
}

// sourceConditions returns the x-amz-copy-source-if-* headers.
func (q *request) sourceConditions() (c objects.Conditions, err error) {
	h := q.r.Header
	c.IfMatch, c.IfNoneMatch = etagList(h["X-Amz-Copy-Source-If-Match"]), etagList(h["X-Amz-Copy-Source-If-None-Match"])
	for name, dst := range map[string]*time.Time{"X-Amz-Copy-Source-If-Modified-Since": &c.IfModifiedSince, "X-Amz-Copy-Source-If-Unmodified-Since": &c.IfUnmodifiedSince} {
		v := q.hdr(name)
		if v == "" {
			continue
		}
		if *dst, err = parseDate(v); err != nil {
			return c, notDate(strings.ToLower(name), v)
		}
	}
	return c, nil
}

// parseDate reads a date in the formats that clients use.
func parseDate(v string) (time.Time, error) { return sigv4.ParseDate(v) }

// ifRange binds a range to the version that an If-Range header names. It returns nil if it cannot read the header. nil
// is the entire object, which is always a correct response.
func ifRange(r *objects.Range, v string) *objects.Range {
	if r == nil || v == "" {
		return r
	}
	if etag := unquote(v); etag != "" && etag != v {
		r.ETag = etag
		return r
	}
	var err error
	if r.Modified, err = parseDate(v); err != nil {
		return nil
	}
	return r
}

// parseRange reads a Range header. It returns nil, which is the entire object, if there is no range, if it cannot read
// the range, or if there are several ranges. S3 also sends the entire object then.
func parseRange(v string) *objects.Range {
	unit, spec, ok := strings.Cut(v, "=")
	if !ok || !strings.EqualFold(unit, "bytes") {
		return nil
	}
	first, last, ok := strings.Cut(strings.Trim(spec, ", \t"), "-") // a list may have empty elements
	if !ok {
		return nil
	}
	l, lok := offset(strings.TrimSpace(last))
	if first = strings.TrimSpace(first); first == "" {
		if !lok {
			return nil
		}
		return &objects.Range{Last: l, Suffix: true}
	}
	f, fok := offset(first)
	if !fok || !lok && strings.TrimSpace(last) != "" || lok && l < f {
		return nil
	}
	if !lok {
		l = -1
	}
	return &objects.Range{First: f, Last: l}
}

// offset reads digits. Numbers that are too large count as the largest one.
func offset(s string) (n int64, ok bool) {
	const limit = 1<<62 - 1
	for i := 0; i < len(s); i++ {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
		if n = n*10 + int64(s[i]-'0'); n > limit/10 {
			n = limit / 10
		}
	}
	return n, len(s) > 0
}
