//go:build integration

package integration

import (
	"context"
	"crypto/md5"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/replication/site"
	"cairn/test/testkit"
)

// client is an S3 client of either store. It repeats requests as SDKs do, but for longer.
type client struct {
	*testing.T
	link *site.Link
}

func newClient(t *testing.T, at site.Site, dial site.Dial) client {
	at.Name, at.Kind, at.Region, at.Plaintext = "client", site.S3, site.DefaultRegion, true
	link, err := site.NewLink(at, dial, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(link.Close)
	return client{t, link.WithPatience(0)}
}

// statusOf returns the status of an error response, or 0.
func statusOf(err error) int {
	if e := (*site.Error)(nil); errors.As(err, &e) {
		return e.Status
	}
	return 0
}

// request describes a request for "bucket" or "bucket/key". headers are names and values in turn.
func request(method, path, query string, body []byte, headers ...string) *site.Request {
	bucket, key, _ := strings.Cut(path, "/")
	r := &site.Request{Method: method, Bucket: bucket, Key: key, Query: query, Body: body, Header: http.Header{}}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

// once sends a request without repeating it.
func (c client) once(method, path, query string, body []byte, headers ...string) (http.Header, []byte, error) {
	return c.link.Do(context.Background(), request(method, path, query, body, headers...), 1<<30)
}

func (c client) try(method, path, query string, body []byte, headers ...string) (http.Header, []byte, error) {
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		h, out, err := c.once(method, path, query, body, headers...)
		if s := statusOf(err); err == nil || s != 0 && (s < 500 || s == http.StatusNotImplemented) || time.Now().After(end) {
			return h, out, err
		}
	}
}

func (c client) do(method, path, query string, body []byte, headers ...string) (http.Header, []byte) {
	c.Helper()
	h, out, err := c.try(method, path, query, body, headers...)
	if err != nil {
		c.Fatalf("%s %s/%s?%s: got %v, want success", method, c.link.Site.Endpoint, path, query, err)
	}
	return h, out
}

// Kinds of buckets.
const (
	unversioned = iota
	versioned
	locked
)

func (c client) makeBucket(name string, kind int) {
	c.Helper()
	c.do("PUT", name, "", nil, "X-Amz-Bucket-Object-Lock-Enabled", fmt.Sprint(kind == locked))
	if kind == versioned {
		c.versioning(name, "Enabled")
	}
}

func (c client) versioning(bucket, state string) {
	c.Helper()
	c.do("PUT", bucket, "versioning=", []byte("<VersioningConfiguration><Status>"+state+"</Status></VersioningConfiguration>"))
}

// put writes an object and returns its version ID.
func (c client) put(path string, body []byte, headers ...string) string {
	c.Helper()
	h, _ := c.do("PUT", path, "", body, headers...)
	return h.Get("X-Amz-Version-Id")
}

func (c client) putParts(path string, headers []string, parts ...[]byte) {
	c.Helper()
	var up struct{ UploadId string }
	_, doc := c.do("POST", path, "uploads=", nil, headers...)
	testkit.Must(c.T, xml.Unmarshal(doc, &up))
	id, list := "uploadId="+sigv4.EscapeQuery(up.UploadId), ""
	for i, data := range parts {
		h, _ := c.do("PUT", path, fmt.Sprint("partNumber=", i+1, "&", id), data)
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, h.Get("ETag"))
	}
	c.do("POST", path, id, []byte("<CompleteMultipartUpload>"+list+"</CompleteMultipartUpload>"))
}

func ofVersion(id string) string {
	if id == "" {
		return ""
	}
	return "versionId=" + sigv4.EscapeQuery(id)
}

// delete deletes an object or version, and returns the ID in the response.
func (c client) delete(path, version string) string {
	c.Helper()
	h, _ := c.do("DELETE", path, ofVersion(version), nil)
	return h.Get("X-Amz-Version-Id")
}

func (c client) tag(path, version, value string) {
	c.Helper()
	c.do("PUT", path, strings.TrimSuffix("tagging=&"+ofVersion(version), "&"), []byte("<Tagging><TagSet><Tag><Key>t</Key><Value>"+value+"</Value></Tag></TagSet></Tagging>"))
}

const absent = "(absent)"

// text returns the data of a version, or absent.
func (c client) text(path, version string) string {
	c.Helper()
	_, body, err := c.try("GET", path, ofVersion(version), nil)
	if statusOf(err) == http.StatusNotFound {
		return absent
	}
	testkit.Must(c.T, err)
	return string(body)
}

func (c client) want(path, version, text string) {
	c.Helper()
	if got := c.text(path, version); got != text {
		c.Errorf("%s has %.40q in %s %s, want %.40q", c.link.Site.Endpoint, got, path, version, text)
	}
}

// listed is an element of a listing.
type listed struct {
	XMLName                                    xml.Name
	Key, Prefix, VersionId, ETag, LastModified string
	IsLatest                                   bool
	Size                                       int64
}

// list returns all entries of a listing of versions or of objects, from pages of this size.
func (c client) list(bucket string, versions bool, query string, size int) (all []listed) {
	c.Helper()
	decode := func(s string) string {
		s, err := url.QueryUnescape(s)
		testkit.Must(c.T, err)
		return s
	}
	for next := ""; ; {
		var page struct {
			IsTruncated                                               bool
			NextKeyMarker, NextVersionIdMarker, NextContinuationToken string
			Elements                                                  []listed `xml:",any"`
		}
		kind := "list-type=2"
		if versions {
			kind = "versions="
		}
		_, doc := c.do("GET", bucket, fmt.Sprint(kind, "&encoding-type=url&max-keys=", size, query, next), nil)
		testkit.Must(c.T, xml.Unmarshal(doc, &page))
		for _, e := range page.Elements {
			if e.Key = decode(e.Key + e.Prefix); slices.Contains([]string{"Version", "DeleteMarker", "Contents", "CommonPrefixes"}, e.XMLName.Local) {
				all = append(all, e)
			}
		}
		switch {
		case !page.IsTruncated:
			slices.SortStableFunc(all, func(a, b listed) int { return strings.Compare(a.Key, b.Key) })
			return all
		case !versions:
			next = "&continuation-token=" + sigv4.EscapeQuery(page.NextContinuationToken)
		default:
			if next = "&key-marker=" + sigv4.EscapeQuery(decode(page.NextKeyMarker)); page.NextVersionIdMarker != "" {
				next += "&version-id-marker=" + sigv4.EscapeQuery(page.NextVersionIdMarker)
			}
		}
	}
}

func (e listed) String() string {
	date, _ := time.Parse(time.RFC3339, e.LastModified)
	return fmt.Sprintf("%s %q %s latest=%v %d %d %s", e.XMLName.Local, e.Key, e.VersionId, e.IsLatest, date.Unix(), e.Size, e.ETag)
}

func lines(all []listed) (out []string) {
	for _, e := range all {
		out = append(out, e.String())
	}
	return out
}

// view returns all that a client can see of a bucket, one line for each version.
func (c client) view(bucket string) (out []string) {
	c.Helper()
	for _, e := range c.list(bucket, true, "", 7) {
		line := e.String()
		if path := bucket + "/" + e.Key; e.XMLName.Local == "Version" {
			h, data := c.do("GET", path, ofVersion(e.VersionId), nil)
			line += fmt.Sprintf(" %x", md5.Sum(data))
			for _, name := range []string{"ETag", "Last-Modified", "Content-Type", "Cache-Control", "Content-Encoding", "X-Amz-Meta-Color", "X-Amz-Tagging-Count", "X-Amz-Object-Lock-Mode"} {
				line += fmt.Sprintf(" %q", h.Get(name))
			}
			until, _ := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date"))
			line += fmt.Sprint(" ", until.Unix(), h.Get("X-Amz-Object-Lock-Legal-Hold") == "ON", h.Get("X-Amz-Server-Side-Encryption") != "" || !strings.Contains(e.Key, "secret"))
			var tags struct {
				Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
			}
			_, doc := c.do("GET", path, "tagging=&"+ofVersion(e.VersionId), nil)
			testkit.Must(c.T, xml.Unmarshal(doc, &tags))
			line += fmt.Sprint(" ", tags.Tags)
		}
		out = append(out, line)
	}
	return out
}

// same fails unless both have the same lines in the same order.
func same(t *testing.T, what string, got, want []string) {
	t.Helper()
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			t.Fatalf("%s: %d lines, want %d. From line %d on:\ngot  %q\nwant %q", what, len(got), len(want), i, got[i:min(i+2, len(got))], want[i:min(i+2, len(want))])
		}
	}
}

// samples are the buckets that fill creates.
func samples() []string { return []string{"history", "locked", "plain", "suspended"} }

// fill creates buckets with every kind of version. keys are those that only some stores can have.
func (c client) fill(keys ...string) {
	c.Helper()
	c.makeBucket("plain", unversioned)
	for i, key := range append(keys, "a", "dir/b", "dir/sub/c", "dir2/", "sp ace+plus%25&<é>", "z") {
		size := i * 700
		if strings.HasSuffix(key, "/") {
			size = 0
		}
		c.put("plain/"+key, testkit.Content(uint64(i), size), "Content-Type", "text/x-test")
	}
	c.put("plain/rich", testkit.Content(1, 200_000), "Content-Type", "a/b", "Cache-Control", "no-cache", "Content-Encoding", "gzip", "X-Amz-Meta-Color", "blue", "X-Amz-Tagging", "k=v%20w")
	c.put("plain/secret", testkit.Content(2, 3000), "Content-Type", "a/b", "X-Amz-Server-Side-Encryption", "AES256")
	c.putParts("plain/parts", []string{"Content-Type", "a/parts", "X-Amz-Meta-Color", "red"}, testkit.Content(3, 5<<20+17), testkit.Content(4, 1000))

	c.makeBucket("history", unversioned)
	c.put("history/k", []byte("null"), "Content-Type", "a/b")
	c.versioning("history", "Enabled")
	for i := range 20 { // their dates may be equal
		id := c.put("history/k", fmt.Append(nil, "version ", i), "Content-Type", "a/b")
		if i%7 == 3 {
			c.tag("history/k", id, fmt.Sprint(i))
			c.delete("history/k", "")
		}
	}
	c.put("history/gone/k", []byte("hidden"), "Content-Type", "a/b")
	c.delete("history/gone/k", "")

	c.makeBucket("suspended", versioned)
	c.put("suspended/k", []byte("first"), "Content-Type", "a/b")
	c.versioning("suspended", "Suspended")
	c.put("suspended/k", []byte("null"), "Content-Type", "a/b")
	c.versioning("suspended", "Enabled")
	c.put("suspended/k", []byte("last"), "Content-Type", "a/b")
	c.versioning("suspended", "Suspended")

	c.makeBucket("locked", locked)
	until := time.Now().Add(1000 * time.Hour).UTC().Format(time.RFC3339)
	c.put("locked/retained", []byte("r"), "Content-Type", "a/b", "X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", until)
	c.put("locked/held", []byte("h"), "Content-Type", "a/b", "X-Amz-Object-Lock-Legal-Hold", "ON")
	c.put("locked/free", []byte("f"), "Content-Type", "a/b")
}
