package s3api

import (
	"net/http"
	"strconv"
	"strings"

	"cairn/s3api/objects"
	"cairn/s3api/rules/website"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/terminal"
)

// sites serves buckets as websites to browsers, according to their website configuration. These requests have no
// signature, so all of them get what the store allows to anonymous clients. They share places, limits and metrics with
// the S3 API, so anonymous clients cannot use more of its capacity than they can there.
type sites struct {
	h       *handler
	domains []string // domains that can have a bucket as their first label
	get     operation
	head    operation
}

func websiteOperations() (get, head operation) {
	return operation{name: "WebsiteGet", action: "s3:GetObject", method: http.MethodGet}, operation{name: "WebsiteHead", action: "s3:GetObject", method: http.MethodHead}
}

// Websites returns the handler of websites. The host name BUCKET.domain, if domain is not "", is for the bucket BUCKET.
// Every other host name is for the bucket with that name.
func (h *handler) Websites(domain string) http.Handler {
	s := &sites{h: h}
	s.get, s.head = websiteOperations()
	if domain != "" {
		s.domains = []string{domain}
	}
	return s
}

// ServeHTTP handles the request of a browser.
func (s *sites) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := s.h.requests.Get().(*request)
	q.begin(s.h, w, r)
	defer q.finish()
	q.op = &s.get
	if r.Method == http.MethodHead {
		q.op = &s.head
	}
	if !q.join(s.h.admission.addressParty(r.RemoteAddr), addressShare) {
		q.release()
		q.failPage(s3err.New(s3err.SlowDown, ""))
		return
	}
	err := q.admit()
	var resp *response
	if err == nil {
		resp, err = s.serve(q)
	}
	if err == nil {
		err = q.send(resp)
	}
	if err != nil {
		q.failPage(err)
	}
}

func (s *sites) serve(q *request) (*response, error) {
	q.cutTarget()
	q.bucket, q.key = s.bucketOf(q.r.Host), storage.Key(strings.TrimPrefix(unescape(q.path, false), "/"))
	q.known(objects.Account{})
	if err := q.joinAccount(); err != nil {
		return nil, err
	}
	if err := q.admitUser(); err != nil {
		return nil, err
	}
	if q.r.Method == http.MethodOptions && q.hdr("Origin") != "" {
		return preflight(q)
	}
	if q.r.Method != http.MethodGet && q.r.Method != http.MethodHead {
		return nil, &s3err.Error{Code: s3err.MethodNotAllowed, Header: []s3err.Field{{Name: "Allow", Value: "GET, HEAD"}}}
	}
	if !validBucketName(q.bucket) {
		return nil, s3err.New(s3err.NoSuchBucket, "", s3err.Field{Name: "BucketName", Value: errs.Clip(q.bucket)})
	}
	if err := checkKey(string(q.key)); err != nil {
		return nil, err
	}
	q.applyCORS()
	kept, err := s.h.backend.Website(q.r.Context(), q.bucket)
	if err != nil {
		return nil, err
	}
	site := websiteOf(kept)
	if site == nil {
		return nil, s3err.New(s3err.NoSuchWebsiteConfiguration, "", s3err.Field{Name: "BucketName", Value: q.bucket})
	}
	return q.visit(site)
}

// bucketOf returns the bucket for a host name.
func (s *sites) bucketOf(host string) string {
	if b := bucketBefore(s.domains, host); b != "" {
		return b
	}
	if i := strings.LastIndexByte(host, ':'); i >= 0 {
		host = host[:i]
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// visit follows the configuration and returns a redirect, the object, or the response for an error.
func (q *request) visit(site *s3xml.Website) (*response, error) {
	asked := &website.Request{TLS: q.r.TLS != nil, Host: q.r.Host, Key: string(q.key), Query: q.query}
	if to := website.Route(site, asked, 0); to != nil {
		return q.redirectTo(to), nil
	}
	suffix, folder := storage.Key(""), q.key == "" || strings.HasSuffix(string(q.key), "/")
	if folder {
		suffix = storage.Key(*site.Index)
	}
	if err := q.resolvePlus(suffix); err != nil {
		return nil, err
	}
	resp, err := q.page(q.key+suffix, 0)
	if err == nil {
		return resp, nil
	}
	status := q.describe(err).Code.Status()
	missing := status == http.StatusNotFound || status == http.StatusForbidden // it depends on whether anonymous clients can list the bucket
	if missing && !folder {
		index := &objects.GetInput{Bucket: q.bucket, Key: q.key + "/" + storage.Key(*site.Index)}
		if _, err := q.h.backend.HeadObject(q.r.Context(), q.acct, index); err == nil {
			return q.redirectTo(website.Folder(asked)), nil
		}
	}
	if to := website.Route(site, asked, status); to != nil {
		return q.redirectTo(to), nil
	}
	if missing && site.Error != nil {
		if resp, err := q.page(storage.Key(*site.Error), status); err == nil {
			return resp, nil
		}
	}
	return nil, err
}

func (q *request) redirectTo(to *website.Redirect) *response {
	q.set("Location", to.Location)
	return q.withStatus(to.Status)
}

// page returns an object, or the redirect that the object specifies. With the status of an error, it returns the entire
// current object, regardless of the part or version that the browser requested.
func (q *request) page(key storage.Key, status int) (*response, error) {
	in := &objects.GetInput{}
	if status == 0 {
		var err error
		if in, err = q.getInput(); err != nil {
			return nil, err
		}
	}
	in.Bucket, in.Key = q.bucket, key
	read := q.h.backend.GetObject
	if q.r.Method == http.MethodHead {
		read = q.h.backend.HeadObject
	}
	o, err := read(q.r.Context(), q.acct, in)
	if err != nil {
		return nil, err
	}
	for _, kv := range o.Attributes.GetHeaders() {
		if kv.Name == redirectHeader {
			o.Close()
			return q.redirectTo(&website.Redirect{Status: http.StatusMovedPermanently, Location: sent(kv.Value, kv.Raw)}), nil
		}
	}
	own, err := q.objectHeaders(o, in)
	if err != nil {
		o.Close()
		return nil, err
	}
	if status == 0 {
		status = own
	}
	if q.r.Method != http.MethodHead {
		q.resp.stream = &stream{q: q, o: o, status: status}
	} else if status != http.StatusNotModified {
		q.set("Content-Length", itoa(o.Length))
	}
	return q.withStatus(status), nil
}

// failPage sends an error as a web page. Everything in it that comes from the request is escaped.
func (q *request) failPage(err error) {
	e, status := q.refuse(err)
	title := strconv.Itoa(status) + " " + http.StatusText(status)
	b := append(q.out.B[:0], "<!DOCTYPE html>\n<html lang=\"en\">\n<head><meta charset=\"utf-8\"><title>"+title+"</title></head>\n<body>\n<h1>"+title+"</h1>\n<p>"...)
	b = append(b, terminal.HTML(e.Text())+"</p>\n<ul>\n"...)
	fields := append([]s3err.Field{{Name: "Code", Value: e.Code.String()}}, e.Fields...)
	if detail := e.Explanation(); detail != "" {
		fields = append(fields, s3err.Field{Name: "Detail", Value: detail})
	}
	for _, f := range append(fields, s3err.Field{Name: "RequestId", Value: q.id}) {
		b = append(b, "<li>"+f.Name+": "+terminal.HTML(f.Value)+"</li>\n"...)
	}
	q.out.B = append(b, "</ul>\n</body>\n</html>\n"...)
	q.set("Content-Type", "text/html; charset=utf-8")
	q.writeHeader(status, int64(len(q.out.B)))
	if q.r.Method != http.MethodHead {
		q.write(q.out.B)
	}
}
