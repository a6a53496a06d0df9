package model

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

func (x *exactClient) drawRange(size int) (first, last int) {
	first = x.random.IntN(size)
	return first, first + x.random.IntN(min(size-first, draw(x.call, 100, size)))
}

// read reads a key without a version ID, and one of its versions in every way.
func (x *exactClient) read(key string) {
	if x.current(key) == nil {
		x.expect(request{method: draw(x.call, http.MethodGet, http.MethodHead), key: key}, http.StatusNotFound)
	}
	v := x.drawVersion(key)
	if v == nil {
		return
	}
	modified, readable := x.auditVersion(key, v)
	if !readable {
		return
	}
	same, earlier := modified.Format(http.TimeFormat), modified.Add(-time.Second).Format(http.TimeFormat)
	for _, c := range []struct {
		header map[string]string
		status int
	}{
		{map[string]string{"If-Modified-Since": same}, http.StatusNotModified},
		{map[string]string{"If-Modified-Since": earlier, "If-Unmodified-Since": same}, http.StatusOK},
		{map[string]string{"If-Unmodified-Since": earlier}, http.StatusPreconditionFailed},
		{map[string]string{"If-Unmodified-Since": earlier, "If-Match": v.etag}, http.StatusOK},
		{map[string]string{"If-Modified-Since": earlier, "If-None-Match": v.etag}, http.StatusNotModified},
		{map[string]string{"If-Match": wrongETag}, http.StatusPreconditionFailed},
		{map[string]string{"Range": fmt.Sprintf("bytes=%d-", len(v.data))}, http.StatusRequestedRangeNotSatisfiable},
	} {
		x.expect(request{method: http.MethodHead, key: key, query: x.address(key, v), header: c.header}, c.status)
	}
	if size := len(v.data); size > 0 {
		first, _ := x.drawRange(size)
		x.readRange(key, v, draw(x.call, fmt.Sprint(first-size), fmt.Sprint(first, "-"), fmt.Sprint(first, "-", size)), first, size-1)
		x.readRange(key, v, fmt.Sprint(-size-1), 0, size-1)
	}
}

// auditVersion compares the attributes and the data of a version.
func (x *exactClient) auditVersion(key string, v *exactVersion) (modified time.Time, readable bool) {
	r := request{method: http.MethodGet, key: key, query: x.address(key, v)}
	if v.marker {
		x.expect(r, http.StatusMethodNotAllowed)
		return modified, false
	}
	if v.archived() {
		x.expect(r, http.StatusForbidden)
		r.method = http.MethodHead
	} else if len(v.data) > 0 { // first, because a read of everything makes cairn repair everything
		first, last := x.drawRange(len(v.data))
		x.readRange(key, v, fmt.Sprint(first, "-", last), first, last)
	}
	resp, ok := x.expect(r, http.StatusOK)
	h := resp.header
	got := attributes{
		contentType: h.Get("Content-Type"), metadata: h.Get("X-Amz-Meta-N"), class: cmp.Or(h.Get("X-Amz-Storage-Class"), "STANDARD"),
		hold: h.Get("X-Amz-Object-Lock-Legal-Hold") == "ON", retention: retention{compliance: h.Get("X-Amz-Object-Lock-Mode") == "COMPLIANCE"},
	}
	got.retention.until, _ = time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date")) // zero without a lock
	tags, _ := expectDocument[struct {
		Value string `xml:"TagSet>Tag>Value"`
	}](x, request{method: http.MethodGet, key: key, query: x.address(key, v, "tagging", "")})
	got.tag = tags.Value
	x.require(got == v.attributes && h.Get("ETag") == v.etag && resp.versionID() == v.id, "%q has %+v and %v, want %+v, %s and %s", key, got, h, v.attributes, v.etag, v.id)
	if !ok || v.archived() {
		return modified, false
	}
	x.require(bytes.Equal(resp.body, v.data), "version %s of %q has %d other bytes", v.id, key, len(resp.body))
	for n, part := range v.parts {
		resp, _ := x.expect(request{method: http.MethodGet, key: key, query: query("versionId", v.id, "partNumber", strconv.Itoa(n))}, http.StatusPartialContent, statusIf(len(part) == 0, http.StatusOK))
		x.require(bytes.Equal(resp.body, part), "part %d of %q has %d other bytes", n, key, len(resp.body))
	}
	modified, err := http.ParseTime(h.Get("Last-Modified"))
	x.require(err == nil, "%q has no valid date: %v", key, err)
	return modified, true
}

func (x *exactClient) readRange(key string, v *exactVersion, specifier string, first, last int) {
	r := request{method: http.MethodGet, key: key, query: x.address(key, v), header: map[string]string{"Range": "bytes=" + specifier}}
	resp, _ := x.expect(r, http.StatusPartialContent)
	got, want := resp.header.Get("Content-Range"), fmt.Sprintf("bytes %d-%d/%d", first, last, len(v.data))
	x.require(got == want && bytes.Equal(resp.body, v.data[first:last+1]), "the range %s of %q returns %s, want the data of %s", specifier, key, got, want)
}

// auditVersions lists all versions and uploads, and reads each version.
func (x *exactClient) auditVersions() {
	x.listVersions("", "")
	x.listUploads("")
	for _, key := range sortedKeys(x.keys) {
		for _, v := range x.keys[key] {
			x.auditVersion(key, v)
		}
	}
}
