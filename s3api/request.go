package s3api

import (
	"bytes"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// paramsMax limits the query parameters of a request.
const paramsMax = 100

// param is a query parameter, decoded.
type param struct{ name, value string }

// header is a response header; names are written as they are.
type header struct{ name, value string }

// request is a parsed request in the pipeline. It is reused, so nothing may keep a reference to it.
type request struct {
	h *handler
	w http.ResponseWriter
	r *http.Request

	id      string
	started time.Time
	path    string // undecoded
	query   string // undecoded, without '?'
	op      *operation
	bucket  string
	key     storage.Key
	params  []param
	acct    objects.Account
	payload sigv4.Payload
	sha256  string // x-amz-content-sha256 as signed
	seed    sigv4.Seed
	body    *body
	sent    []*metapb.KV // tags from a document, for conditions of policies
	asksACL bool         // the headers specify an ACL, see aclAsked
	wants   wants

	signedHeaders string // of Signature Version 4: lower case, separated by ';'
	secret        string // of the caller; MinIO's admin API, apply and other sites encrypt with it
	hoisted       bool   // the x-amz-* parameters have become headers, see hoist
	aclDropped    bool   // the ACL in the headers is ignored, see dropACL
	isSubrequest  bool   // it is part of another request, see runSubrequest
	provenFast    bool   // see downloadContext
	verified      bool   // it is a step, and a digest of the other request has covered its body

	resp      response
	headers   []header      // of the response
	kept      int           // number of first headers that an error response has, too
	values    []string      // backs the values of the response's header map
	out       s3xml.Writer  // the response's XML
	in        []byte        // an XML body
	held      routing.Lease // of handler.documents
	decoded   routing.Lease // of handler.decoded
	answered  routing.Lease // of handler.answers
	pageBytes int64         // of handler.pageMemory
	bytesIn   int64
	bytesOut  int64
	status    int
	armed     time.Time // when the write deadline was last moved
	began     time.Time // when it was first set: the response is sent since then
	expects   bool      // the client requested 100 Continue (not with HTTP/2, which has no such wait)
	auditInfo auditInfo
	throttle  throttle
	ticket
}

// Larger buffers are not kept for the next request, because slow clients may hold them, and they are not counted.
const (
	keepBytesMax = 64 << 10
	keepInputMax = 64 << 10
)

// pageBytesMax limits the buffers that long responses leave for later ones. A page of versions has 600 KiB and more.
const pageBytesMax = 1 << 20

// long starts the response in a buffer from an earlier long response, because growing a new one costs more than filling
// it.
func (q *request) long() {
	if b, ok := q.h.pages.Get().(*[]byte); ok {
		q.out.B = *b
	}
}

// short moves the response out of a buffer that is more than twice as long. A slow client would keep that buffer, but
// only the response is counted.
func (q *request) short() {
	if b := q.out.B; cap(b) > max(keepBytesMax, 2*len(b)) {
		q.out.B = bytes.Clone(b)
		q.h.leavePage(b)
	}
}

// leavePage keeps the buffer of a long response for the next one.
func (h *handler) leavePage(b []byte) {
	if b = b[:0]; cap(b) <= pageBytesMax {
		h.pages.Put(&b)
	}
}

func (q *request) begin(h *handler, w http.ResponseWriter, r *http.Request) {
	q.h, q.w, q.r = h, w, r
	q.id, q.started = h.requestID(), time.Now()
	q.op = h.routes.unknown
	if h.cfg.Audit != nil {
		q.auditInfo.moment = h.cfg.Audit.Wanted()
	}
	q.expects = r.ProtoMajor == 1 && r.ProtoMinor > 0 && q.hdr("Expect") != "" // net/http rejects all values except 100-continue
	q.acquire(h.admission)
}

// end prepares q for the next request.
func (q *request) end() {
	q.held.Release()
	q.decoded.Release()
	q.answered.Release()
	q.releasePage()
	clear(q.params)
	clear(q.headers)
	clear(q.values)
	keep := request{params: q.params[:0], headers: q.headers[:0], values: q.values[:0], throttle: q.throttle.reset()}
	if cap(q.out.B) <= keepBytesMax {
		keep.out.B = q.out.B[:0]
	} else {
		q.h.leavePage(q.out.B)
	}
	if cap(q.in) <= keepInputMax {
		keep.in = q.in[:0]
	}
	*q = keep
}

// cutTarget sets path and query as they were received.
func (q *request) cutTarget() {
	target := q.r.RequestURI
	if target == "" || target[0] != '/' { // absolute form, or a request that did not come over the wire
		target = q.r.URL.EscapedPath()
		if q.r.URL.RawQuery != "" {
			target += "?" + q.r.URL.RawQuery
		}
	}
	q.path, q.query, _ = strings.Cut(target, "?")
}

// parse determines what is requested: bucket, key, parameters and operation.
func (q *request) parse() error {
	q.cutTarget()
	s := q.locate()
	if q.asksJSON(s) {
		q.op = q.h.routes.json
		return nil
	}
	if q.asksQuery(s) {
		q.op = q.h.routes.query
		return nil
	}
	if q.isMinIORequest() {
		q.op = q.h.routes.minio
		return nil
	}
	if q.r.Method == http.MethodOptions { // a preflight has the URL of another request, so its query selects nothing
		q.op = q.h.routes.find(http.MethodOptions, s, "", "")
		return nil
	}
	if q.asksControl() {
		return q.parseControl()
	}
	sub, err := q.parseParams()
	if err != nil {
		return err
	}
	op := q.h.routes.find(q.r.Method, s, sub, q.variant(s, sub))
	if op == nil {
		if sub == "" || q.knownSub(sub, s) {
			return s3err.New(s3err.MethodNotAllowed, "", s3err.Field{Name: "Method", Value: q.r.Method}, s3err.Field{Name: "ResourceType", Value: s.String()})
		}
		return s3err.New(s3err.InvalidRequest, "The query parameter "+sub+" has no meaning for this resource.")
	}
	q.op = op
	if name := q.newerOperation(); name != "" {
		q.op = q.h.routes.unknown
		return s3err.New(s3err.NotImplemented, "The operation "+errs.Clip(name)+" is not implemented.", s3err.Field{Name: "Operation", Value: errs.Clip(name)})
	}
	return nil
}

// knownSub reports whether some method has the parameter in this scope.
func (q *request) knownSub(sub string, s scope) bool {
	for _, m := range []string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete} {
		if q.h.routes.find(m, s, sub, "") != nil {
			return true
		}
	}
	return false
}

// locate splits host and path into bucket and key. It decodes the path once before it splits it, so /bucket%2Fkey means
// the same as its canonical form /bucket/key.
func (q *request) locate() scope {
	path := unescape(q.path, false)
	if b := q.h.bucketOfHost(q.r.Host); b != "" {
		q.bucket, q.key = b, storage.Key(strings.TrimPrefix(path, "/"))
	} else {
		b, k, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
		q.bucket, q.key = b, storage.Key(k)
	}
	switch {
	case q.bucket == "" && q.key == "":
		return service
	case q.key == "":
		return bucket
	}
	return object
}

// bucketOfHost returns the bucket that precedes a configured domain in a host name, or "".
func (h *handler) bucketOfHost(host string) string { return bucketBefore(h.cfg.Domains, host) }

// bucketBefore returns the part of a host name that precedes one of the domains, or "".
func bucketBefore(domains []string, host string) string {
	if len(domains) == 0 || host == "" || host[0] == '[' {
		return ""
	}
	if i := strings.LastIndexByte(host, ':'); i >= 0 {
		host = host[:i]
	}
	host = strings.TrimSuffix(host, ".")
	best := ""
	for _, d := range domains {
		if strings.EqualFold(host, d) {
			return "" // path style under one domain, even if another is a suffix of it
		}
		if n := len(host) - len(d) - 1; n > 0 && host[n] == '.' && strings.EqualFold(host[n+1:], d) && (best == "" || n < len(best)) {
			best = host[:n]
		}
	}
	return strings.ToLower(best)
}

// parseParams decodes the query and returns the parameter that selects the operation.
func (q *request) parseParams() (sub string, err error) {
	for rest := q.query; rest != ""; {
		var pair string
		pair, rest, _ = strings.Cut(rest, "&")
		if pair == "" {
			continue
		}
		if len(q.params) == paramsMax {
			return "", s3err.New(s3err.InvalidRequest, "Too many query parameters.").WithLimit(paramsMax, "parameters")
		}
		name, value, _ := strings.Cut(pair, "=")
		p := param{unescape(name, true), unescape(value, true)}
		q.params = append(q.params, p)
		switch {
		case q.h.routes.subs[p.name]:
			if sub != "" && sub != p.name {
				return "", s3err.New(s3err.InvalidArgument, "Conflicting query string parameters: "+sub+", "+p.name,
					s3err.Field{Name: "ArgumentName", Value: "ResourceType"}, s3err.Field{Name: "ArgumentValue", Value: p.name})
			}
			sub = p.name
		case p.value == "" && q.mayChange() && !plainParam(p.name) && namesSub(p.name):
			// Unknown parameters are ignored, as at S3. But S3 names parts of a resource by parameters without a value. If this
			// were a part that S3 has introduced after this version, the object itself would be replaced or deleted instead.
			return "", notImplementedParam(p.name)
		}
	}
	return sub, nil
}

// mayChange reports whether a request with this method can change something.
func (q *request) mayChange() bool {
	return q.r.Method != http.MethodGet && q.r.Method != http.MethodHead
}

// namesSub reports whether a parameter could name a part of a resource. S3's names begin with a letter, and
// continue with letters, digits and hyphens.
func namesSub(name string) bool {
	for i := 0; i < len(name); i++ {
		if c := name[i] | 0x20; (c < 'a' || c > 'z') && (i == 0 || name[i] != '-' && (name[i] < '0' || name[i] > '9')) {
			return false
		}
	}
	return name != ""
}

// newerOperation returns the operation that an SDK names in x-id, if this version does not know it. The request may
// look like another operation, which must not be carried out instead.
func (q *request) newerOperation() string {
	name, _ := q.param("x-id")
	if name == "" || name == q.op.name {
		return ""
	}
	for _, op := range q.h.routes.ops {
		if op.name == name {
			return ""
		}
	}
	return name
}

// plainParam reports whether a parameter selects no operation, so that it can be empty.
func plainParam(name string) bool {
	switch name {
	case "list-type", "prefix", "delimiter", "marker", "max-keys", "encoding-type", "continuation-token", "start-after", "fetch-owner",
		"key-marker", "version-id-marker", "upload-id-marker", "max-uploads", "max-parts", "part-number-marker", "partNumber", "versionId",
		"max-buckets", "bucket-region", "max-directory-buckets", "id", "select-type", "x-id", "part", "annotationName", "annotation-prefix", "max-annotation-results":
		return true
	}
	return strings.HasPrefix(name, "response-") || hasPrefixFold(name, "x-amz-")
}

// variant distinguishes operations with the same method, scope and parameter.
func (q *request) variant(s scope, sub string) string {
	switch {
	case s == object && q.r.Method == http.MethodPut && (sub == "" || sub == "uploadId"):
		if _, ok := q.r.Header["X-Amz-Copy-Source"]; ok {
			return "copy"
		}
	case s == object && q.r.Method == http.MethodGet && sub == "uploadId":
		if _, ok := q.param("part"); ok {
			return "part"
		}
	case s == object && q.r.Method == http.MethodGet && sub == "annotation":
		if v, _ := q.param("annotationName"); v != "" {
			return "name"
		}
	case s == bucket && q.r.Method == http.MethodGet && sub == "":
		if v, _ := q.param("list-type"); v == "2" {
			return "2"
		}
	case s == bucket && q.r.Method == http.MethodGet:
		switch sub {
		case "analytics", "intelligent-tiering", "inventory", "metrics":
			if v, _ := q.param("id"); v != "" {
				return "id"
			}
		}
	case s == bucket && q.r.Method == http.MethodPost && sub == "":
		if q.bucket == "WriteGetObjectResponse" {
			return "lambda"
		}
		return "form"
	case s == service && q.r.Method == http.MethodGet:
		id, _ := q.param("x-id")
		if _, ok := q.param("max-directory-buckets"); ok || id == "ListDirectoryBuckets" {
			return "directory"
		}
	}
	return ""
}

// param returns the first query parameter with this name.
func (q *request) param(name string) (string, bool) {
	for i := range q.params {
		if q.params[i].name == name {
			return q.params[i].value, true
		}
	}
	return "", false
}

// hdr returns the first value of a request header, by its canonical name.
func (q *request) hdr(canonical string) string {
	if v := q.r.Header[canonical]; len(v) > 0 {
		return v[0]
	}
	return ""
}

// set adds a response header.
func (q *request) set(name, value string) { q.headers = append(q.headers, header{name, value}) }

// checkName validates bucket and key before a handler sees them.
func (q *request) checkName() error {
	if q.bucket != "" && !validBucketName(q.bucket) {
		return s3err.New(s3err.InvalidBucketName, "", s3err.Field{Name: "BucketName", Value: errs.Clip(q.bucket)})
	}
	if q.key == "" || q.op.name == opPreflight { // a page can read only the error of the request that follows
		return nil
	}
	return checkKey(string(q.key))
}

func checkKey(key string) error {
	if len(key) > storage.KeyBytesMax {
		return s3err.Exceeded(s3err.KeyTooLongError, storage.KeyBytesMax, "bytes", s3err.Field{Name: "Size", Value: itoa(int64(len(key)))},
			s3err.Field{Name: "MaxSizeAllowed", Value: itoa(storage.KeyBytesMax)})
	}
	if !utf8.ValidString(key) {
		return s3err.New(s3err.InvalidURI, "The key is not valid UTF-8.")
	}
	return nil
}

// validBucketName reports whether S3 allows a name for general purpose buckets.
func validBucketName(s string) bool {
	if len(s) < 3 || len(s) > 63 {
		return false
	}
	dots, digits := 0, true
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case 'a' <= c && c <= 'z':
			digits = false
		case '0' <= c && c <= '9':
		case c == '-' || c == '.':
			if i == 0 || i == len(s)-1 || c == '.' && (s[i-1] == '.' || s[i-1] == '-') || c == '-' && s[i-1] == '.' {
				return false
			}
			if c == '.' {
				dots++
			} else {
				digits = false
			}
		default:
			return false
		}
	}
	return !(digits && dots == 3) // formatted as an IP address
}

// reservedBucketName reports whether S3 reserves a name. Buckets with such names cannot be created.
func reservedBucketName(s string) bool {
	for _, p := range []string{"xn--", "sthree-", "amzn-s3-demo-"} {
		if strings.HasPrefix(s, p) {
			return true
		}
	}
	for _, p := range []string{"-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3"} {
		if strings.HasSuffix(s, p) {
			return true
		}
	}
	return false
}

// unescape percent-decodes s. A '%' that starts no escape is left unchanged, as in the verification of signatures
// (package sigv4).
func unescape(s string, plus bool) string {
	if strings.IndexByte(s, '%') < 0 && (!plus || strings.IndexByte(s, '+') < 0) {
		return s
	}
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch {
		case c == '%' && i+2 < len(s) && isHex(s[i+1]) && isHex(s[i+2]):
			c = unhex(s[i+1])<<4 | unhex(s[i+2])
			i += 2
		case c == '+' && plus:
			c = ' '
		}
		b = append(b, c)
	}
	return string(b)
}

func isHex(c byte) bool {
	return '0' <= c && c <= '9' || 'a' <= c && c <= 'f' || 'A' <= c && c <= 'F'
}

func unhex(c byte) byte {
	switch {
	case c <= '9':
		return c - '0'
	case c >= 'a':
		return c - 'a' + 10
	}
	return c - 'A' + 10
}

func hasPrefixFold(s, lower string) bool {
	return len(s) >= len(lower) && strings.EqualFold(s[:len(lower)], lower)
}
