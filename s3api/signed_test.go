package s3api

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"cairn/s3api/wire/s3err"
)

// A signature must cover everything that a request means. Otherwise, an attacker who sees a request could send one with
// another meaning and the same signature. So these tests derive the meaning from the signed string and compare.

// signing is a handler that records what its operations receive, instead of carrying requests out.
type signing struct {
	*harness
	said *meaning // of the last request that was accepted
}

// meaning is what a request specifies.
type meaning struct {
	method, bucket, key string
	params              map[string]string // that are signed
	headers             map[string]string // x-amz-* by lower-case name, runs of blanks as one; with a presigned URL's
}

func newSigning(tb testing.TB) *signing {
	s := &signing{}
	change := func(c *Config) {
		c.Domains = []string{"s3.test"}
		c.Now = func() time.Time { return time.Date(2013, 5, 24, 0, 1, 0, 0, time.UTC) }
	}
	cfg := Config{Accounts: testAccounts, HostID: "host-id"}
	change(&cfg)
	hh, err := New(cfg, newFake())
	if err != nil {
		tb.Fatal(err)
	}
	s.harness = &harness{handler: hh.(*handler)}
	for _, op := range s.handler.routes.ops {
		if op.handle != nil && !op.open {
			op.handle = func(q *request) (*response, error) {
				s.said = &meaning{method: q.r.Method, bucket: q.bucket, key: string(q.key), params: map[string]string{}, headers: map[string]string{}}
				for _, p := range q.params {
					s.said.params[p.name], _ = q.param(p.name)
				}
				for name := range q.r.Header {
					s.said.headers[strings.ToLower(name)] = strings.Join(strings.Fields(q.hdr(name)), " ")
				}
				return q.ok(), nil
			}
		}
	}
	return s
}

// send sends a request as it would be on the wire, with the signature in place of _SIG_. It returns what the operation
// received, or nil if the request was rejected, and what the client should have signed according to the server.
func (s *signing) send(wire, signature string) (said *meaning, toSign, canonical string) {
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(strings.ReplaceAll(wire, "_SIG_", signature))))
	if err != nil {
		return nil, "", ""
	}
	r.RemoteAddr = "192.0.2.1:1"
	s.said = nil
	q := new(request)
	q.begin(s.handler, httptest.NewRecorder(), r)
	defer q.release()
	_, err = q.serve()
	if e, ok := err.(*s3err.Error); ok && e.Code == s3err.SignatureDoesNotMatch {
		for _, f := range e.Fields {
			switch f.Name {
			case "StringToSign":
				toSign = f.Value
			case "CanonicalRequest":
				canonical = f.Value
			}
		}
	}
	return s.said, toSign, canonical
}

const noV4, noV2 = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "AAAAAAAAAAAAAAAAAAAAAAAAAAA%3D"

// sign returns the signature of a request, which it derives from the server's response to a wrong one. canonical is
// what is signed; "" if the request is rejected regardless of its signature.
func (s *signing) sign(wire string) (signature, canonical string) {
	if strings.Contains(wire, "AWSAccessKeyId=") {
		_, toSign, _ := s.send(wire, noV2)
		mac := hmac.New(sha1.New, []byte("alice-secret"))
		mac.Write([]byte(toSign))
		return url.QueryEscape(base64.StdEncoding.EncodeToString(mac.Sum(nil))), toSign
	}
	_, toSign, canonical := s.send(wire, noV4)
	key := []byte("AWS4alice-secret")
	for _, text := range []string{"20130524", "us-east-1", "s3", "aws4_request", toSign} {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		key = mac.Sum(nil)
	}
	return hex.EncodeToString(key), canonical
}

// read derives the meaning from a signed string.
func (s *signing) read(signed string) *meaning {
	m := &meaning{params: map[string]string{}, headers: map[string]string{}}
	lines := strings.Split(signed, "\n")
	m.method = lines[0]
	target, host := "", ""
	if len(lines) > 3 && strings.HasPrefix(lines[1], "/") { // version 4
		target = lines[1]
		for _, line := range lines[3:] {
			name, value, ok := strings.Cut(line, ":")
			if !ok {
				break
			}
			if name == "host" {
				host = value
			}
			m.headers[name] = value
		}
		for pair := range strings.SplitSeq(lines[2], "&") {
			name, value, _ := strings.Cut(pair, "=")
			m.params[unescape(name, false)] = unescape(value, false)
		}
	} else { // version 2: the method, Content-MD5, Content-Type, when it expires, x-amz-*, the resource
		at := 4
		for ; strings.HasPrefix(lines[at], "x-amz-"); at++ {
			name, value, _ := strings.Cut(lines[at], ":")
			m.headers[name] = strings.Join(strings.Fields(value), " ")
		}
		var query string
		target, query, _ = strings.Cut(strings.Join(lines[at:], "\n"), "?")
		last := ""
		for pair := range strings.SplitSeq(query, "&") { // it is not escaped: another parameter begins at each of the names that AWS signs
			name, value, _ := strings.Cut(pair, "=")
			switch name {
			case "acl", "partNumber", "policy", "tagging", "torrent", "uploadId", "uploads", "versionId", "response-content-type", "response-content-disposition":
				m.params[name], last = value, name
			default:
				if last != "" {
					m.params[last] += "&" + pair
				}
			}
		}
	}
	q := &request{h: s.handler, r: &http.Request{Host: host}, path: target}
	q.locate()
	m.bucket, m.key = q.bucket, string(q.key)
	return m
}

// compare fails if the operation received anything other than what was signed.
func compare(t *testing.T, wire string, said, signed *meaning) {
	t.Helper()
	if said.method != signed.method || said.bucket != signed.bucket || said.key != signed.key {
		t.Errorf("%q\nwas taken for %q, signed is %q", wire, []string{said.method, said.bucket, said.key}, []string{signed.method, signed.bucket, signed.key})
	}
	for name, value := range signed.params {
		if got, ok := said.params[name]; name != "" && (!ok || got != value) {
			t.Errorf("%q\nwas taken for one with the parameter %q=%q, signed is %q", wire, name, got, value)
		}
	}
	hoisted := maps.Clone(said.headers)
	for name, value := range said.params { // some of these replace headers that handlers never see
		if name = strings.ToLower(name); hoisted[name] == "" {
			hoisted[name] = strings.Join(strings.Fields(value), " ")
		}
	}
	for name, value := range signed.headers {
		if _, ok := hoisted[name]; strings.HasPrefix(name, "x-amz-") && (!ok && name != "x-amz-security-token" || hoisted[name] != value) {
			t.Errorf("%q\nwas taken for one with the header %s: %q, signed is %q", wire, name, hoisted[name], value)
		}
	}
}

const (
	signedAs  = "Authorization: AWS4-HMAC-SHA256 Credential=ALICE/20130524/us-east-1/s3/aws4_request,Signature=_SIG_,SignedHeaders="
	signedAt  = "x-amz-date: 20130524T000000Z\r\nx-amz-content-sha256: UNSIGNED-PAYLOAD\r\n"
	always    = "host;x-amz-content-sha256;x-amz-date"
	presigned = "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=ALICE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z&X-Amz-Expires=600&X-Amz-SignedHeaders=host&X-Amz-Signature=_SIG_"
	version2  = "AWSAccessKeyId=ALICE&Expires=1369354200&Signature=_SIG_"
)

// signedBy returns a request that is signed in its headers. others are headers in addition to the usual ones.
func signedBy(line, host, others string, names ...string) string {
	return line + " HTTP/1.1\r\nHost: " + host + "\r\n" + signedAt + others + signedAs + strings.Join(append([]string{always}, names...), ";") + "\r\n\r\n"
}

// besides removes x-amz-content-sha256 from the signed headers.
func besides(wire string) string {
	return strings.Replace(wire, ";x-amz-content-sha256", "", 1)
}

func link(method, target, headers string) string {
	return method + " " + target + " HTTP/1.1\r\nHost: s3.test\r\n" + headers + "\r\n"
}

// forgeries returns pairs of requests with different meanings that once had the same signature. Each of the two is
// signed, and the other is sent with its signature.
func forgeries() map[string][2]string {
	return map[string][2]string{
		"v2: an escaped & makes a parameter of a value": {
			link("GET", "/bucket/key?response-content-type=a&versionId=1&"+version2, ""), link("GET", "/bucket/key?response-content-type=a%26versionId%3D1&"+version2, "")},
		"v2: the same, of one without a value": {
			link("PUT", "/bucket/key?partNumber=1&uploadId=a&"+version2, ""), link("PUT", "/bucket/key?partNumber=1%26uploadId%3Da&"+version2, "")},
		"v2: a line feed makes a header of a value": {
			link("PUT", "/bucket/key?x-amz-meta-a=1&x-amz-meta-b=2&"+version2, ""), link("PUT", "/bucket/key?x-amz-meta-a=1%0Ax-amz-meta-b%3A2&"+version2, "")},
		"v2: or of a name": {
			link("PUT", "/bucket/key?x-amz-meta-a=1&x-amz-meta-b=2&"+version2, ""), link("PUT", "/bucket/key?x-amz-meta-a%3A1%0Ax-amz-meta-b=2&"+version2, "")},
		"v2: or the resource": {
			link("GET", "/bucket/key?x-amz-meta-a=1&"+version2, ""), link("GET", "/key?x-amz-meta-a=1%0A/bucket&"+version2, "")},
		"a header in two lines": {
			signedBy("PUT /bucket/key", "s3.test", "x-amz-meta-a: 1,2\r\n", "x-amz-meta-a"), signedBy("PUT /bucket/key", "s3.test", "x-amz-meta-a: 1\r\nx-amz-meta-a: 2\r\n", "x-amz-meta-a")},
		"the order of a parameter's values": {
			signedBy("GET /bucket/key?versionId=1&versionId=2", "s3.test", ""), signedBy("GET /bucket/key?versionId=2&versionId=1", "s3.test", "")},
		"the order of parameters that stand for one header": {
			link("PUT", "/bucket/key?x-amz-meta-a=1&X-Amz-Meta-A=2&"+presigned, ""), link("PUT", "/bucket/key?X-Amz-Meta-A=2&x-amz-meta-a=1&"+presigned, "")},
		"which of two ends of a URL's time is spelled plainly": {
			link("GET", "/bucket/key?%58-Amz-Expires=9000&"+presigned, ""), link("GET", "/bucket/key?X-Amz-Expires=9000&"+strings.Replace(presigned, "X-Amz-Expires", "%58-Amz-Expires", 1), "")},
		"a signed header that is gone": {
			signedBy("PUT /bucket/key", "s3.test", "x-amz-meta-a:\r\n", "x-amz-meta-a"), signedBy("PUT /bucket/key", "s3.test", "", "x-amz-meta-a")},
		"the source of a copy, which is gone": {
			signedBy("PUT /bucket/key", "s3.test", "x-amz-copy-source:\r\n", "x-amz-copy-source"), signedBy("PUT /bucket/key", "s3.test", "", "x-amz-copy-source")},
		"a payload beside the signed headers": {
			besides(signedBy("PUT /bucket/key", "s3.test", "")), besides(strings.Replace(signedBy("PUT /bucket/key", "s3.test", ""), "UNSIGNED-PAYLOAD", noV4, 1))},
		"a second port behind the host": {
			signedBy("GET /other/key", "bucket.s3.test", ""), signedBy("GET /other/key", "bucket.s3.test:443:80", "")},
		"a port behind a host with a port": {
			signedBy("GET /other/key", "bucket.s3.test:443", ""), signedBy("GET /other/key", "bucket.s3.test:443:80", "")},
	}
}

// TestForgeries checks that of two requests with different meanings, the signature of one is not valid for the other.
// If both can have the same signature, they must be interpreted in the same way.
func TestForgeries(t *testing.T) {
	s := newSigning(t)
	for name, pair := range forgeries() {
		if said, _, _ := s.send(pair[0], first(s.sign(pair[0]))); said == nil && !strings.HasPrefix(name, "the ") && !strings.HasPrefix(name, "which") {
			t.Errorf("%s: what is asked for in a regular way is refused", name)
		}
		for i, wire := range pair {
			signature, canonical := s.sign(wire)
			if canonical == "" {
				continue // rejected regardless of its signature
			}
			meant, _, _ := s.send(wire, signature)
			if said, _, _ := s.send(pair[1-i], signature); said != nil && !reflect.DeepEqual(said, meant) {
				t.Errorf("%s: a signature of\n%q\npasses for\n%q", name, wire, pair[1-i])
			}
		}
	}
}

func first(a, _ string) string { return a }

// TestBlanksOfCopySource checks that a copy source cannot contain several blanks in a row. They are signed as one, but
// each of them is part of the key.
func TestBlanksOfCopySource(t *testing.T) {
	for source, ok := range map[string]bool{"b-1/a b": true, "b-1/a%20%20b": true, "b-1/a  b": false, "b-1/a\tb": false} {
		if _, err := parseCopySource(source); (err == nil) != ok {
			t.Errorf("%q: %v", source, err)
		}
	}
}

// FuzzSigned checks that the interpretation of a request can be derived from what was signed. So two requests with
// different meanings differ in what is signed.
func FuzzSigned(f *testing.F) {
	for _, pair := range forgeries() {
		f.Add(pair[0])
		f.Add(pair[1])
	}
	f.Add(signedBy("GET /bucket/a%2Fb+c%20%zz//x?prefix=a+b%26&versionId", "s3.test", "range: bytes=0-1\r\nx-amz-meta-a: a \t b\r\n", "range", "x-amz-meta-a"))
	f.Add(signedBy("GET /a%3Fb?uploadId=a%3Db&max-parts=1", "bucket.s3.test:80", ""))
	f.Add(link("GET", "/bucket/a%3FversionId=1?response-content-disposition=attachment%3B+filename%3D%22R%26D.pdf%22&"+version2, "x-amz-meta-a: 1\r\n"))
	f.Fuzz(func(t *testing.T, wire string) {
		s := newSigning(t)
		signature, canonical := s.sign(wire)
		if canonical == "" {
			return
		}
		if said, _, _ := s.send(wire, signature); said != nil {
			compare(t, wire, said, s.read(canonical))
		}
	})
}
