package client

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
)

func TestDoReportsErrorsRedirectsAndLargeResponses(t *testing.T) {
	c := New(&url.URL{Host: "localhost"}, "here", sigv4.Keys{}, HandlerTransport(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "" {
			t.Errorf("a request without keys has the signature %q, want none", got)
		}
		if r.URL.Path == "/moved" {
			w.Header().Set("X-Amz-Bucket-Region", "there")
			w.WriteHeader(http.StatusMovedPermanently)
		}
		fmt.Fprint(w, "<Error><Code>Moved</Code><Status>200</Status></Error>")
	})), time.Now)
	_, _, err := c.Do(t.Context(), &Request{Method: "GET", Bucket: "moved"}, 0)
	if !HasCode(err, "Moved") || !HasStatus(err, http.StatusMovedPermanently) || AsError(err).Region != "there" {
		t.Errorf("got %#v, want the redirect with its code and region", err)
	}
	if _, body, err := c.Do(t.Context(), &Request{Method: "GET"}, 10); err == nil {
		t.Errorf("got %q, want an error for more than 10 bytes", body)
	}
}

const truncated = "<IsTruncated>true</IsTruncated>"

func listing(parts ...string) string {
	return `<?xml version="1.0"?><ListBucketResult><EncodingType>url</EncodingType><Prefix/>` + strings.Join(parts, "") + "</ListBucketResult>"
}

func object(key string) string {
	return "<Contents><Key>" + key + "</Key><Size>1</Size><LastModified>2020-01-02T03:04:05.678Z</LastModified></Contents>"
}

func token(text string) string {
	return truncated + "<NextContinuationToken>" + text + "</NextContinuationToken>"
}

func folder(key string) string {
	return "<CommonPrefixes><Prefix>" + key + "</Prefix></CommonPrefixes>"
}

func TestListYieldsEachEntryOnceOrFails(t *testing.T) {
	for name, c := range map[string]struct {
		pages []string
		want  string // the keys, the position of each further request, and "!" for an error
	}{
		"token":            {[]string{listing(token("t+"), object("a%2B")), listing(object("b"))}, "a+ [t+] b"},
		"no token":         {[]string{listing(truncated, object("b"), folder("a/")), listing(object("c"))}, "a/ b [b] c"},
		"ends with folder": {[]string{listing(truncated, folder("a/")), listing()}, "a/ [a/\U0010ffff]"},
		"empty page":       {[]string{listing(token("t")), listing(object("a"))}, "[t] a"},
		"repeated entry":   {[]string{listing(token("t"), object("a")), listing(object("a"), object("b"))}, "a [t] b"},
		"repeated token":   {[]string{listing(token("t"), object("a")), listing(token("t"), object("b"))}, "a [t] !"},
		"repeated page":    {[]string{listing(truncated, object("a")), listing(truncated, object("a"))}, "a [a] !"},
		"no position":      {[]string{listing(truncated)}, "!"},
		"no listing":       {[]string{"<html/>"}, "!"},
		"no date":          {[]string{listing("<Contents><Key>a</Key></Contents>")}, "!"},
		"invalid escape":   {[]string{listing(object("%"))}, "!"},
		"too many entries": {[]string{listing(strings.Repeat(object("a"), pageEntriesMax+1))}, "!"},
	} {
		var got []string
		n := 0
		get := func(query string, out *ListResult) error {
			if q, _ := url.ParseQuery(query); n > 0 {
				got = append(got, "["+q.Get("continuation-token")+q.Get("start-after")+"]")
			}
			n++
			return xml.Unmarshal([]byte(c.pages[n-1]), out)
		}
		for e, err := range List(ListQuery{MaxKeys: 2}, get) {
			if err != nil {
				e.Key = "!"
			}
			got = append(got, e.Key)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestScanPageAgreesWithListResult(t *testing.T) {
	text := []byte(listing(token("t&amp;"), object("a+%2B"), folder("b%25/")))
	var doc ListResult
	if err := xml.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	want, err := doc.Page(ListQuery{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := ScanPage(text); err != nil || !reflect.DeepEqual(got.Entries, want.Entries) || got.Next.Token != want.Next.Token {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

func TestScanPageRejectsIncompleteListings(t *testing.T) {
	for _, text := range []string{listing(truncated, object("a")), "<ListBucketResult>" + object("a"), "<List"} {
		if got, err := ScanPage([]byte(text)); err == nil {
			t.Errorf("%s: got %+v, want an error", text, got)
		}
	}
}

// FuzzScanPage: with any input, the parser ends, and reports what it cannot read.
func FuzzScanPage(f *testing.F) {
	f.Add([]byte(`<R><Contents><Key>a%20b</Key><Size>5</Size></Contents><NextContinuationToken>x</NextContinuationToken></R>`))
	f.Add([]byte(`<Version><Key>%</Key>`))
	f.Fuzz(func(t *testing.T, doc []byte) {
		if l, err := ScanPage(doc); err == nil && len(l.Entries) > len(doc) {
			t.Errorf("%d entries of %d bytes", len(l.Entries), len(doc))
		}
	})
}

// Policies that allow or deny the prefix "" do not match a request without the parameter.
func TestListingSendsAnEmptyPrefixByDefault(t *testing.T) {
	for q, want := range map[ListQuery]bool{{}: true, {Versions: true}: true, {OmitEmptyPrefix: true}: false} {
		if got, err := url.ParseQuery(q.Encode()); err != nil || got.Has("prefix") != want {
			t.Errorf("%+v has the query %q (%v), want the presence of prefix to be %t", q, q.Encode(), err, want)
		}
	}
}
