package s3api

import (
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// postObject stores the file of an HTML form (POST Object). The request's own headers do not authenticate the sender.
// Instead, the form contains a signed policy document, which specifies what the form can contain. After that, the
// fields are handled like the headers of a PutObject.
func postObject(q *request) (*response, error) {
	b, f, err := q.openForm()
	if err != nil {
		return nil, err
	}
	fields := f.take()
	if err := expandFilename(fields, f.filename); err != nil {
		return nil, err
	}
	if err := q.authenticateForm(fields); err != nil {
		return nil, err
	}
	// The client would take one object for all that it has listed, or the upload for a conditional one.
	for _, name := range [...]string{"x-minio-fanout-list", "if-match", "if-none-match"} {
		if fields[name] != "" {
			return nil, notImplementedHeader(name)
		}
	}
	var policy *postPolicy // not used without a signature
	if q.acct.ID != "" {
		if policy, err = parsePostPolicy(fields["policy"]); err != nil {
			return nil, err
		}
	}
	if err := q.joinAccount(); err != nil {
		return nil, err
	}
	if fields["key"] == "" {
		return nil, s3err.New(s3err.UserKeyMustBeSpecified, "Bucket POST must contain a field named 'key'.  If it is specified, please check the order of the fields.",
			s3err.Field{Name: "ArgumentName", Value: "key"}, s3err.Field{Name: "ArgumentValue"})
	}
	fields["bucket"] = q.bucket // the URL of the request applies, not a field of the form
	if policy != nil {
		if err := policy.check(fields, q.h.cfg.Now()); err != nil {
			return nil, err
		}
	}
	if err := checkKey(fields["key"]); err != nil {
		return nil, err
	}
	q.key = storage.Key(fields["key"])
	header := q.r.Header
	if q.r.Header, err = formHeader(fields); err != nil {
		return nil, err
	}
	for _, name := range [...]string{"User-Agent", "Referer", "X-Forwarded-Proto"} { // for policies, and for location
		if v := header[name]; len(v) > 0 {
			q.r.Header[name] = v
		}
	}
	q.known(q.acct) // with the form's headers
	if err := q.admitUser(); err != nil {
		return nil, err
	}
	if err := q.checkHeaders(); err != nil {
		return nil, err
	}
	attrs, err := q.attributes()
	if err != nil {
		return nil, err
	}
	if text := fields["tagging"]; text != "" {
		sent, err := s3xml.ParseTagging([]byte(text))
		if err != nil {
			return nil, xmlError(err)
		}
		if attrs.Tags, err = checkTags(sent, objectTagsMax); err != nil {
			return nil, err
		}
		q.sent, q.acct.Request.Also = attrs.Tags, append(q.acct.Request.Also, "s3:PutObjectTagging")
	}
	acl, err := q.aclAsked()
	if err != nil {
		return nil, err
	}
	if policy != nil {
		f.limit = policy.size
	}
	if err := b.openFile(q, f); err != nil {
		return nil, err
	}
	if err := b.lockable(attrs); err != nil {
		return nil, err
	}
	out, err := q.h.backend.PutObject(q.r.Context(), q.acct, &objects.PutInput{Bucket: q.bucket, Key: q.key, Body: &formBody{b, f}, Attributes: attrs, Form: true, DefaultClass: q.defaultClass(), ACL: acl, Encryption: q.encryptionAsked()})
	if err != nil {
		return nil, err
	}
	return q.posted(out, fields), nil
}

// openForm reads the fields of the request's form. The returned body has no bytes yet, see openFile.
func (q *request) openForm() (*body, *form, error) {
	kind, params, err := mime.ParseMediaType(q.hdr("Content-Type"))
	boundary := params["boundary"]
	if kind != "multipart/form-data" {
		return nil, nil, s3err.New(s3err.PreconditionFailed, "", s3err.Field{Name: "Condition", Value: "Bucket POST must be of the enclosure-type multipart/form-data"})
	}
	if err != nil || boundary == "" || len(boundary) > boundaryMax || strings.ContainsAny(boundary, "\r\n") {
		return nil, nil, malformedForm()
	}
	size := q.r.ContentLength
	if size < 0 {
		return nil, nil, q.noLength()
	}
	if size > storage.PutBytesMax+2*formBytesMax {
		return nil, nil, s3err.Exceeded(s3err.EntityTooLarge, storage.PutBytesMax, "bytes", s3err.Field{Name: "ProposedSize", Value: itoa(size)}, s3err.Field{Name: "MaxSizeAllowed", Value: itoa(storage.PutBytesMax)})
	}
	if _, err := q.digests(); err != nil {
		return nil, nil, err
	}
	b := q.newBody()
	q.body = b
	b.firm = true // IdleTimeout applies to all fields together
	f, err := readForm(armed{b, b.src}, boundary, size, q.hold)
	if err != nil {
		return nil, nil, b.translate(err)
	}
	b.firm = false
	b.disarm()
	return b, f, nil
}

// armed sets a deadline for each read, as body.Read does.
type armed struct {
	b   *body
	src io.Reader
}

func (a armed) Read(p []byte) (int, error) {
	if err := a.b.arm(); err != nil {
		return 0, err
	}
	return a.src.Read(p)
}

// openFile makes the body read the form's file.
func (b *body) openFile(q *request, f *form) error {
	q.payload = sigv4.PayloadUnsigned
	if err := b.promises(q, true); err != nil {
		return err
	}
	b.src, b.form, b.throttled = f, true, true
	if f.sureLeft == 0 {
		if _, err := f.rest(); err != nil {
			return b.translate(err)
		}
	} else if err := f.limitSure(); err != nil {
		return err
	}
	b.size = f.atMost()
	b.left = b.size
	return nil
}

// formBody is the body of a form's file.
type formBody struct {
	*body
	form *form
}

var _ objects.LateBody = (*formBody)(nil)

// MinSize implements objects.LateBody.
func (b *formBody) MinSize() int64 { return b.form.sureLeft }

// Rest implements objects.LateBody.
func (b *formBody) Rest() (int64, error) {
	n, err := b.form.rest()
	if err != nil {
		return 0, b.stop(b.translate(err))
	}
	return n, nil
}

// expandFilename replaces ${filename} with the file's name. The conditions of the policy apply to the result.
func expandFilename(fields map[string]string, filename string) error {
	const variable = "${filename}"
	for name, value := range fields {
		if name == "policy" {
			continue
		}
		n := strings.Count(value, variable)
		if n == 0 {
			continue
		}
		if len(value)+n*len(filename) > formBytesMax {
			return s3err.Exceeded(s3err.MaxPostPreDataLengthExceededError, formBytesMax, "bytes")
		}
		fields[name] = strings.ReplaceAll(value, variable, filename)
	}
	return nil
}

// formHeader returns the fields that PutObject expects as headers.
func formHeader(fields map[string]string) (http.Header, error) {
	h := make(http.Header, len(fields))
	for name, value := range fields {
		switch name {
		case "content-type", "cache-control", "content-disposition", "content-encoding", "content-language", "content-md5", "expires":
		case "acl":
			name = "x-amz-acl"
		case "x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature":
			continue
		default:
			if !strings.HasPrefix(name, "x-amz-") {
				continue // a field of the form itself, or one without a meaning that the policy allows
			}
		}
		if err := checkAsHeader(name, value); err != nil {
			return nil, err
		}
		if len(h.Values(name)) > 0 {
			return nil, s3err.New(s3err.InvalidArgument, "The form says "+name+" twice, by two names.", s3err.Field{Name: "ArgumentName", Value: name}, s3err.Field{Name: "ArgumentValue", Value: errs.Clip(value)})
		}
		h.Set(name, value)
	}
	return h, nil
}

// headerName reports whether HTTP allows a lower-case name for a header.
func headerName(s string) bool {
	for i := 0; i < len(s); i++ {
		if c := s[i]; !('a' <= c && c <= 'z' || '0' <= c && c <= '9' || strings.IndexByte("!#$%&'*+-.^_`|~", c) >= 0) {
			return false
		}
	}
	return s != ""
}

// posted returns the response to a form: a redirect or a status if the form requests one, otherwise 204.
func (q *request) posted(out *objects.PutOutput, fields map[string]string) *response {
	target := fields["success_action_redirect"]
	if target == "" {
		target = fields["redirect"] // old name of the field
	}
	q.putHeaders(out, true)
	q.setWriteExpiration(out)
	if u, ok := redirection(target); ok {
		query := "bucket=" + escapeQuery(q.bucket) + "&key=" + escapeQuery(string(q.key)) + "&etag=" + escapeQuery(`"`+out.ETag+`"`)
		if u.RawQuery != "" {
			query = u.RawQuery + "&" + query
		}
		u.RawQuery = query
		q.set("Location", u.String())
		return q.withStatus(http.StatusSeeOther)
	}
	location := q.location()
	q.set("Location", location)
	switch fields["success_action_status"] {
	case "200":
		return q.withStatus(http.StatusOK)
	case "201":
		q.resp.xml = true
		w := &q.out
		w.B = w.B[:0]
		w.Start("PostResponse", false)
		w.Text("Location", location)
		w.Raw("Bucket", q.bucket)
		w.Text("Key", string(q.key))
		w.ETag(out.ETag)
		w.Close("PostResponse")
		return q.withStatus(http.StatusCreated)
	}
	return q.withStatus(http.StatusNoContent)
}

// redirection reads success_action_redirect. A value that is not a URL counts as absent, as at S3.
func redirection(s string) (*url.URL, bool) {
	u, err := url.Parse(s)
	return u, err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

func escapeQuery(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
