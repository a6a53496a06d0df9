package model

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"cairn/s3api/auth/sigv4"
)

// request is an S3 request.
type request struct {
	method, bucket, key string
	query               url.Values
	header              map[string]string
	body                []byte
	keys                *sigv4.Keys   // nil: root; empty: anonymous
	service             string        // empty: s3
	via                 *machine      // nil: the load balancer
	bodyDelay           time.Duration // after the header
	form                form

	wrapBody    func(io.Reader) io.Reader // if not nil, the request may take another repairTimeout
	afterHeader func()                    // if not nil, it runs before the body of the response is read
}

func (r request) through(m *machine) request {
	r.via = m
	return r
}

type response struct {
	header http.Header
	body   []byte
	status int
}

func (r response) versionID() string { return cmp.Or(r.header.Get("X-Amz-Version-Id"), nullID) }

// s3Error is a response with an error status.
type s3Error struct {
	status  int
	Code    string
	Message string
}

func (e *s3Error) Error() string { return fmt.Sprintf("%d %s: %s", e.status, e.Code, e.Message) }

// statusOf returns the HTTP status of an error, or 0 if there was no response.
func statusOf(err error) int {
	if e, ok := errors.AsType[*s3Error](err); ok {
		return e.status
	}
	return 0
}

func codeOf(err error) string {
	if e, ok := errors.AsType[*s3Error](err); ok {
		return e.Code
	}
	return ""
}

// rejected reports whether a request has certainly changed nothing. After any other error, it may still take effect.
func rejected(err error) bool { return statusOf(err)/100 == 4 }

// query returns the parameters in a list of names and values.
func query(pairs ...string) url.Values {
	q := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		q.Set(pairs[i], pairs[i+1])
	}
	return q
}

// send sends a request without retries. The client's clock is always correct. It is safe for concurrent use.
func (s *site) send(r request) (response, error) {
	target := url.URL{Scheme: "http", Host: s.name + ":9000", Path: "/" + r.bucket + "/" + r.key, RawQuery: r.query.Encode()}
	if r.service != "" {
		target.Path = "/"
	}
	req, err := http.NewRequest(r.method, target.String(), nil)
	must(err)
	for name, value := range r.header {
		req.Header.Set(name, value)
	}
	r.keys = cmp.Or(r.keys, &s.root)
	r.encode(req)
	client := s.httpClient(r.via)
	if r.wrapBody != nil {
		req.Body, client.Timeout = io.NopCloser(r.wrapBody(req.Body)), client.Timeout+repairTimeout
	}
	resp, err := client.Do(req)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	if r.afterHeader != nil {
		r.afterHeader()
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{body: body}, err
	}
	// A copy or a completion can report an error after the status 200.
	if late := r.method != http.MethodGet && !r.query.Has("delete") && bytes.Contains(body, []byte("<Error><Code>")); late || resp.StatusCode/100 != 2 {
		e := &s3Error{status: resp.StatusCode}
		_ = xml.Unmarshal(body, e) // not every error has a body
		return response{}, e
	}
	return response{resp.Header, body, resp.StatusCode}, nil
}

// sendXML is send for a request whose response is a document.
func (s *site) sendXML(r request, result any) error {
	resp, err := s.send(r)
	if err != nil {
		return err
	}
	return xml.Unmarshal(resp.body, result)
}

// configureBucket stores one setting of a bucket.
func (s *site) configureBucket(bucket, setting, document string) error {
	_, err := s.send(request{method: http.MethodPut, bucket: bucket, query: query(setting, ""), body: []byte(document)})
	return err
}

// entry is a version or a delete marker in a listing.
type entry struct {
	XMLName      xml.Name
	Key          string
	VersionID    string `xml:"VersionId"`
	IsLatest     bool
	Size         int
	ETag         string
	StorageClass string
	LastModified time.Time
}

func (e entry) marker() bool { return e.XMLName.Local == "DeleteMarker" }

// pagesMax ends a listing that repeats itself.
const pagesMax = 1000

// listVersions returns the versions of a bucket by key, the newest first. A bucket that does not exist has none.
func (s *site) listVersions(bucket string) (map[string][]entry, error) {
	q, byKey := query("versions", ""), map[string][]entry{}
	if n := s.world.limits[listKeys]; n > 0 && s.world.ref.quiet(s.name, bucket) { // pages show different moments
		q.Set("max-keys", fmt.Sprint(n))
	}
	for range pagesMax {
		var page struct {
			IsTruncated   bool
			NextKeyMarker string
			NextVersionID string  `xml:"NextVersionIdMarker"`
			Elements      []entry `xml:",any"`
		}
		err := s.sendXML(request{method: http.MethodGet, bucket: bucket, query: q}, &page)
		if err != nil && codeOf(err) != "NoSuchBucket" {
			return nil, err
		}
		for _, e := range page.Elements {
			if e.marker() || e.XMLName.Local == "Version" {
				byKey[e.Key] = append(byKey[e.Key], e)
			}
		}
		if !page.IsTruncated {
			return byKey, nil
		}
		q.Set("key-marker", page.NextKeyMarker)
		q.Set("version-id-marker", page.NextVersionID)
	}
	return nil, errors.New("the listing does not end")
}
