package s3api

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// defaultContentType is the type that S3 gives to objects without one.
const defaultContentType = "binary/octet-stream"

func putObject(q *request) (*response, error) {
	if err := q.wholeObject(); err != nil {
		return nil, err
	}
	if q.isSnowball() {
		return putSnowball(q)
	}
	attrs, err := q.attributes()
	if err != nil {
		return nil, err
	}
	cond, err := q.writeConditions()
	if err != nil {
		return nil, err
	}
	acl, err := q.aclAsked()
	if err != nil {
		return nil, err
	}
	b, err := q.objectBody()
	if err != nil {
		return nil, err
	}
	if err := b.lockable(attrs); err != nil {
		return nil, err
	}
	out, err := q.h.backend.PutObject(q.r.Context(), q.acct, &objects.PutInput{Bucket: q.bucket, Key: q.key, Body: b, Attributes: attrs, Conditions: cond, DefaultClass: q.defaultClass(), ACL: acl, Encryption: q.encryptionAsked()})
	if err != nil {
		return nil, err
	}
	q.putHeaders(out, true)
	q.setWriteExpiration(out)
	return q.ok(), nil
}

// wholeObject rejects parameters that name a version or a part, where an entire new object is created.
func (q *request) wholeObject() error {
	if v, ok := q.param("partNumber"); ok {
		return badValue("partNumber", v, "This operation does not accept partNumber without uploadId")
	}
	return q.noVersion()
}

// putHeaders sets the headers of the response to a write.
func (q *request) putHeaders(out *objects.PutOutput, withType bool) {
	q.set("ETag", `"`+out.ETag+`"`)
	q.setWritten(out.VersionID)
	q.setMade(out.Encryption)
	q.checksums(out.Checksums, 0, withType)
}

// checksums sets a header for each checksum that has a name.
func (q *request) checksums(sums []*metapb.Checksum, parts int, withType bool) {
	for i, c := range sums {
		name := checksumHeader(c.Algorithm)
		if name == "" {
			continue
		}
		q.set(name, checksumText(c, parts))
		if withType && i == 0 {
			q.set("x-amz-checksum-type", checksumType(c))
		}
	}
}

// getInput returns what GET and HEAD request.
func (q *request) getInput() (*objects.GetInput, error) {
	version, err := q.version()
	if err != nil {
		return nil, err
	}
	if _, err := q.overrides(); err != nil {
		return nil, err
	}
	in := &objects.GetInput{Bucket: q.bucket, Key: q.key, VersionID: version, Customer: q.customerKey(customerKeyPrefix)}
	if in.Conditions, err = q.readConditions(); err != nil {
		return nil, err
	}
	if v := q.hdr("Range"); v != "" {
		in.Range = ifRange(parseRange(v), q.hdr("If-Range"))
	}
	if v, ok := q.param("partNumber"); ok {
		if in.PartNumber, err = partNumber(v); err != nil {
			return nil, err
		}
		if in.Range != nil {
			return nil, s3err.New(s3err.InvalidRequest, "Cannot specify both Range header and partNumber query parameter")
		}
	}
	return in, nil
}

// noPart returns the error of a read that failed. S3 uses another error for a part number that the object does not have
// than for such a range.
func noPart(in *objects.GetInput, err error) error {
	var none *objects.PartError
	if !errors.As(err, &none) {
		return err
	}
	return s3err.New(s3err.InvalidPartNumber, "", s3err.Field{Name: "ActualPartCount", Value: strconv.Itoa(none.Parts)}, s3err.Field{Name: "PartNumberRequested", Value: strconv.Itoa(in.PartNumber)})
}

func headObject(q *request) (*response, error) {
	if err := q.resolvePlus(""); err != nil {
		return nil, err
	}
	in, err := q.getInput()
	if err != nil {
		return nil, err
	}
	o, err := q.h.backend.HeadObject(q.r.Context(), q.acct, in)
	if err != nil {
		return nil, noPart(in, err)
	}
	status, err := q.objectHeaders(o, in)
	if err == nil {
		err = q.setFullHead(o)
	}
	if err != nil {
		return nil, err
	}
	if status != http.StatusNotModified {
		q.set("Content-Length", itoa(o.Length))
	}
	return q.withStatus(status), nil
}

func getObject(q *request) (*response, error) {
	if err := q.resolvePlus(""); err != nil {
		return nil, err
	}
	in, err := q.getInput()
	if err != nil {
		return nil, err
	}
	o, err := q.h.backend.GetObject(q.downloadContext(), q.acct, in)
	if err != nil {
		return nil, noPart(in, err)
	}
	said := len(q.headers)
	status, err := q.objectHeaders(o, in)
	if err != nil {
		o.Close()
		return nil, err
	}
	o.Lifecycle = nil // a long download must not keep rules that the cache has dropped
	q.resp.stream = &stream{q: q, o: o, status: status, again: getObject, said: said}
	return &q.resp, nil
}

// objectHeaders sets the headers of an object and returns the status.
func (q *request) objectHeaders(o *objects.Object, in *objects.GetInput) (int, error) {
	overrides, err := q.overrides()
	if err != nil {
		return 0, err
	}
	if q.kept == 0 {
		// Otherwise, a browser that has cached the response to an <img> would use it for a page's own request. That request
		// needs a response that names its origin.
		q.set("Vary", "Origin")
	}
	q.auditInfo.size, q.auditInfo.sized = o.Size, true
	q.set("ETag", `"`+o.ETag+`"`)
	q.set("Last-Modified", httpTime(o.Modified))
	q.setVersion(o.VersionID)
	for _, kv := range o.Attributes.GetHeaders() {
		if o.NotModified && kv.Name != "Cache-Control" && kv.Name != "Expires" {
			continue
		}
		if !overrides.has(kv.Name) {
			q.set(kv.Name, sent(kv.Value, kv.Raw))
		}
	}
	for _, p := range overrides {
		if p.name != "Content-Type" || !o.NotModified {
			q.set(p.name, p.value)
		}
	}
	if o.NotModified {
		return http.StatusNotModified, nil
	}
	q.set("Accept-Ranges", "bytes")
	if !overrides.has("Content-Type") {
		t := sent(o.Attributes.GetContentType(), o.Attributes.GetRawContentType())
		if t == "" {
			t = defaultContentType
		}
		q.set("Content-Type", t)
	}
	for _, kv := range o.Attributes.GetUser() {
		q.set("x-amz-meta-"+kv.Name, sent(kv.Value, kv.Raw))
	}
	if c := o.Attributes.GetStorageClass(); c != "" {
		q.set("x-amz-storage-class", c)
	}
	if n := len(o.Attributes.GetTags()); n > 0 {
		q.set("x-amz-tagging-count", strconv.Itoa(n))
	}
	q.setEncryption(o.Attributes.GetEncryption())
	q.lockHeaders(o)
	q.setRestore(o)
	q.setArchiveStatus(o)
	if o.Replication != metapb.ReplicationStatus_NOT_REPLICATED {
		q.set("x-amz-replication-status", o.Replication.String())
	}
	if in.VersionID == "" { // S3 omits it if the request names the version by its ID
		q.setExpiration(o)
	}
	if in.PartNumber > 0 && o.Parts > 0 {
		q.set("x-amz-mp-parts-count", strconv.Itoa(o.Parts))
	}
	if strings.EqualFold(q.hdr("X-Amz-Checksum-Mode"), "ENABLED") {
		switch {
		case !o.Partial:
			q.checksums(o.Checksums, o.Parts, true)
		case len(o.PartChecksums) > 0 && len(o.Checksums) > 0:
			q.checksums(o.PartChecksums, 0, false)
			q.set("x-amz-checksum-type", checksumType(o.Checksums[0])) // of the object
		}
		// Otherwise, there is only the checksum of the entire object, which clients would use for the bytes that they
		// receive.
	}
	if !o.Partial || o.Length == 0 {
		return http.StatusOK, nil
	}
	q.set("Content-Range", contentRange(o))
	return http.StatusPartialContent, nil
}

func contentRange(o *objects.Object) string {
	b := append(make([]byte, 0, 64), "bytes "...)
	b = strconv.AppendInt(b, o.Offset, 10)
	b = append(b, '-')
	b = strconv.AppendInt(b, o.Offset+o.Length-1, 10)
	b = append(b, '/')
	return string(strconv.AppendInt(b, o.Size, 10))
}

func httpTime(t time.Time) string { return t.UTC().Format(http.TimeFormat) }

// overrides contains response headers that the client has chosen.
type overrides []header

func (o overrides) has(name string) bool {
	for i := range o {
		if o[i].name == name {
			return true
		}
	}
	return false
}

// overrides reads the response-* parameters. Requests without a signature must not have them. Otherwise, an attacker
// could create a link that turns an upload in a public bucket into a page of this origin.
func (q *request) overrides() (out overrides, err error) {
	for _, p := range q.params {
		name := ""
		switch p.name {
		case "response-content-type":
			name = "Content-Type"
		case "response-content-language":
			name = "Content-Language"
		case "response-expires":
			name = "Expires"
		case "response-cache-control":
			name = "Cache-Control"
		case "response-content-disposition":
			name = "Content-Disposition"
		case "response-content-encoding":
			name = "Content-Encoding"
		default:
			continue
		}
		if p.value == "" {
			continue
		}
		if q.acct.ID == "" {
			return nil, s3err.New(s3err.InvalidRequest, "Request specific response headers cannot be used for anonymous GET requests.")
		}
		if strings.ContainsFunc(p.value, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
			return nil, badValue(p.name, p.value, "A header value must not contain control characters.")
		}
		out = append(out, header{name, p.value})
	}
	return out, nil
}

// stream sends an object's bytes. It sends status and headers with the first byte, so an error before that is still a
// normal response. An error after the first byte breaks the connection.
type stream struct {
	q      *request
	o      *objects.Object
	status int
	begun  bool

	again func(*request) (*response, error) // finds the object again if the node's session ends before the first byte; nil: that is an error
	said  int                               // number of headers before the object's
}

func (s *stream) send() error {
	defer s.o.Close()
	if s.o.NotModified || s.o.Length == 0 {
		s.begin()
		return nil
	}
	if _, err := s.q.awaitCredit(s.o.Length); err != nil { // before the read takes buffers, and while it can be rejected
		return err
	}
	release := s.q.inOnePiece(s.o.Length)
	err := s.o.Send(s)
	if err == nil && s.q.bytesOut == s.o.Length {
		if err = release(true); err == nil {
			s.q.noteDownload()
			return nil
		}
	} else if !s.begun {
		release(false)
	}
	if err == nil {
		err = errs.Newf(errs.Corrupt, "get", string(s.o.Key), "%d bytes sent of %d", s.q.bytesOut, s.o.Length)
	}
	if !s.begun {
		if s.again == nil || !s.o.Lost() {
			return err
		}
		s.q.headers = s.q.headers[:s.said]
		resp, err := s.again(s.q) // waits for the next session
		if err != nil {
			return err
		}
		return s.q.send(resp)
	}
	if s.q.r.Context().Err() == nil {
		s.q.log(s3err.From(err), http.StatusInternalServerError)
	}
	panic(http.ErrAbortHandler)
}

func (s *stream) begin() {
	if !s.begun {
		s.begun = true
		s.q.writeHeader(s.status, s.o.Length)
	}
}

// Write implements io.Writer for objects.Object.Send.
func (s *stream) Write(p []byte) (int, error) {
	s.begin()
	if int64(len(p)) > s.o.Length-s.q.bytesOut {
		return 0, io.ErrShortWrite
	}
	return s.q.writeThrottled(p, s.o.Length)
}
