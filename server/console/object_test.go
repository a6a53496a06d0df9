package console

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
)

// whole returns the headers of an object that has all of them, in the spelling of S3.
func whole() map[string]string {
	return map[string]string{"Content-Type": "text/plain", "Cache-Control": "max-age=60", "Content-Disposition": "inline", "Content-Encoding": "br", "Content-Language": "de", "Expires": "Thu, 01 Jan 2099 00:00:00 GMT",
		"x-amz-website-redirect-location": "/b", "x-amz-meta-color": "red", "x-amz-meta-raw": "\xfc", "x-amz-storage-class": "STANDARD_IA", "x-amz-server-side-encryption": "aws:kms",
		"x-amz-server-side-encryption-aws-kms-key-id": "key", "x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": "2096-01-01T00:00:00Z", "x-amz-object-lock-legal-hold": "ON"}
}

const acl = `<AccessControlPolicy><Owner><ID>me</ID></Owner><AccessControlList><Grant><Grantee><ID>me</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant>%s</AccessControlList></AccessControlPolicy>`

// serves simulates S3 with one object, and returns the headers of the requested copies.
func (s *stage) serves(has map[string]string, size int64) *[]http.Header {
	var copies []http.Header
	grants := ""
	if has["x-amz-meta-color"] != "" {
		grants = `<Grant><Grantee><URI>http://all</URI></Grantee><Permission>READ_ACP</Permission></Grant>`
	}
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		_, query, _ := strings.Cut(r.RequestURI, "?")
		switch {
		case r.Method == http.MethodHead:
			for name, v := range has {
				w.Header()[name] = []string{v}
			}
			w.Header()["ETag"], w.Header()["Content-Length"] = []string{`"e"`}, []string{fmt.Sprint(size)}
		case strings.HasPrefix(query, "acl"):
			fmt.Fprintf(w, acl, grants)
		case strings.HasPrefix(query, "tagging"):
			io.WriteString(w, `<Tagging><TagSet><Tag><Key>a=b</Key><Value>c d</Value></Tag></TagSet></Tagging>`)
		case query == "uploads":
			copies = append(copies, r.Header)
			io.WriteString(w, `<R><UploadId>u</UploadId></R>`)
		case r.Header.Get(retainUntil) == "2001-01-01T00:00:00Z":
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, "<Error><Code>InvalidArgument</Code><ArgumentName>x-amz-object-lock-retain-until-date</ArgumentName></Error>")
		case r.Method == http.MethodPut && query == "":
			copies = append(copies, r.Header)
		case r.Method == http.MethodPut:
			io.WriteString(w, `<R><ETag>&quot;p&quot;</ETag></R>`)
		}
	}
	return &copies
}

func (s *stage) object() (o Object) {
	s.Helper()
	resp, text := s.ask("GET", "api/object?bucket=b&key=k", "")
	s.wants("the object", 200, resp, text)
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		s.Fatal(err)
	}
	return o
}

// TestObjectChangeKeepsOtherAttributes: a copy repeats everything that an object has, except what the user changed.
func TestObjectChangeKeepsOtherAttributes(t *testing.T) {
	s := newStage(t)
	copies := s.serves(whole(), 4)
	want := map[string]string{"If-Match": `"e"`, "X-Amz-Grant-Full-Control": `id="me"`, "X-Amz-Grant-Read-Acp": `uri="http://all"`, "X-Amz-Metadata-Directive": "REPLACE", "X-Amz-Copy-Source": "/b/k", "X-Amz-Copy-Source-If-Match": `"e"`,
		"X-Amz-Server-Side-Encryption-Bucket-Key-Enabled": "false", "User-Agent": "Go-http-client/1.1"}
	for name, v := range whole() {
		want[http.CanonicalHeaderKey(name)] = v
	}
	check := func(what string) {
		t.Helper()
		got := map[string]string{}
		for name, v := range (*copies)[len(*copies)-1] {
			if name != "Authorization" && name != "X-Amz-Date" && name != "X-Amz-Content-Sha256" && name != "X-Amz-Security-Token" {
				got[name] = v[0]
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: the copy gets %q\nwant %q", what, got, want)
		}
	}
	o := s.object()
	resp, text := s.ask("PUT", "api/object?bucket=b&key=k", `{"mark":"`+o.Mark+`","headers":{"Content-Type":"a/b","Expires":null},"metadata":{"color":null,"new":"1"}}`)
	s.wants("a change", 200, resp, text)
	was := maps.Clone(want)
	want["Content-Type"], want["X-Amz-Meta-New"] = "a/b", "1"
	delete(want, "Expires")
	delete(want, "X-Amz-Meta-Color")
	check("a change")

	want = was
	delete(want, "If-Match")
	want["If-None-Match"] = "*"
	s.heard()
	resp, text = s.ask("POST", "api/copy", `{"bucket":"b","key":"k","to":"done/k","move":true}`)
	s.wants("a move", 200, resp, text)
	check("a move")
	if asked := s.heard(); asked[len(asked)-1] != "DELETE k?" {
		t.Errorf("a move asks for %q", asked)
	}

	for what, c := range map[string]struct {
		method, path, body string
		status             int
	}{
		"changed meanwhile": {"PUT", "api/object?bucket=b&key=k", `{"mark":"other","headers":{"Content-Type":"a/b"}}`, 409},
		"another header":    {"PUT", "api/object?bucket=b&key=k", `{"mark":"` + o.Mark + `","headers":{"Host":"a"}}`, 400},
		"a folder's marker": {"POST", "api/copy", `{"bucket":"b","key":"k","to":"done/"}`, 400},
		"no name":           {"POST", "api/copy", `{"bucket":"b","key":"k"}`, 400},
	} {
		before := len(*copies)
		if resp, text := s.ask(c.method, c.path, c.body); resp == nil || resp.StatusCode != c.status || len(*copies) != before {
			t.Errorf("%s: %v %s, %d copies", what, resp, text, len(*copies)-before)
		}
	}
}

// An object that is too large for one copy is copied in parts, with its tags.
func TestLargeObjectMovesInPartsWithItsTags(t *testing.T) {
	s := newStage(t)
	copies := s.serves(map[string]string{"Content-Type": "text/plain"}, 6<<30+1)
	resp, text := s.ask("POST", "api/copy", `{"bucket":"b","key":"k","to":"l","move":true}`)
	s.wants("a move", 200, resp, text)
	asked := s.heard()
	if h := (*copies)[0]; len(*copies) != 1 || h.Get("X-Amz-Tagging") != "a%3Db=c+d" || h.Get("If-None-Match") != "" || h.Get("X-Amz-Storage-Class") != "STANDARD" {
		t.Errorf("the upload gets %q", h)
	}
	if n := len(asked); n != 13 || asked[n-2] != "POST l?uploadId=u" || asked[n-3] != "PUT l?partNumber=7&uploadId=u" || asked[n-1] != "DELETE k?" {
		t.Errorf("asked for %q", asked)
	}
}

// TestCopyOmitsExpiredRetention: an object whose retention has ended can be moved.
func TestCopyOmitsExpiredRetention(t *testing.T) {
	s := newStage(t)
	copies := s.serves(map[string]string{"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": "2001-01-01T00:00:00Z", "x-amz-object-lock-legal-hold": "ON"}, 1)
	resp, text := s.ask("POST", "api/copy", `{"bucket":"b","key":"k","to":"l"}`)
	s.wants("a copy", 200, resp, text)
	if h := (*copies)[0]; len(*copies) != 1 || h.Get("X-Amz-Object-Lock-Mode") != "" || h.Get("X-Amz-Object-Lock-Legal-Hold") != "ON" {
		t.Errorf("the copy gets %q", h)
	}
}

// Even with OFF, the header would need the permission s3:PutObjectLegalHold.
func TestCopyOmitsRemovedLegalHold(t *testing.T) {
	s := newStage(t)
	copies := s.serves(map[string]string{"x-amz-object-lock-legal-hold": "OFF"}, 1)
	resp, text := s.ask("POST", "api/copy", `{"bucket":"b","key":"k","to":"l"}`)
	s.wants("a copy", 200, resp, text)
	if got := (*copies)[0].Get(legalHold); got != "" {
		t.Errorf("the copy has the legal hold %q, want none", got)
	}
}

// The policy for a folder never includes other folders whose names begin the same way.
func TestPolicyForFolderExcludesSimilarNames(t *testing.T) {
	s := newStage(t)
	resp, text := s.ask("GET", "api/policy?bucket=b&prefix=client-01", "")
	s.wants("half a name", 400, resp, text)
	resp, text = s.ask("GET", "api/policy?bucket=b&prefix=client-01/", "")
	if s.wants("a folder", 200, resp, text); !strings.Contains(text, "client-01/*") || strings.Contains(text, "client-01*") {
		t.Errorf("got %s, want a policy for client-01/* and not for client-01*", text)
	}
}
