package s3api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

const corsDoc = `<CORSConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
  <CORSRule><ID>app</ID><AllowedOrigin>https://app.example.com</AllowedOrigin><AllowedOrigin>https://*.dev.example.com</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>
    <AllowedMethod>GET</AllowedMethod><AllowedHeader>Content-Type</AllowedHeader><AllowedHeader>x-amz-*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>3000</MaxAgeSeconds></CORSRule>
  <CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>
</CORSConfiguration>`

func TestCORS(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.want(h.do("PUT", "/bucket/key", []byte("body")), 200, "")
	ask := func(method, target string, headers ...string) answer {
		t.Helper()
		req, err := http.NewRequest(method, h.srv.URL+target, nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		return h.send(req)
	}
	const origin, method, with = "Origin", "Access-Control-Request-Method", "Access-Control-Request-Headers"
	app := "https://app.example.com"
	h.want(h.do("GET", "/bucket?cors", nil), 404, "NoSuchCORSConfiguration")
	h.want(ask("OPTIONS", "/bucket/key", origin, app, method, "GET"), 403, "AccessForbidden")
	h.want(ask("OPTIONS", "/", origin, app, method, "GET"), 403, "AccessForbidden")
	h.want(ask("OPTIONS", "/nobucket/key", origin, app, method, "GET"), 404, "NoSuchBucket")
	if a := h.want(h.do("GET", "/bucket/key", nil, origin, app), 200, ""); a.Header.Get("Access-Control-Allow-Origin") != "" || a.Header.Get("Vary") != "Origin" {
		t.Error(a.Header)
	}
	h.want(h.do("PUT", "/bucket?cors", []byte(corsDoc)), 200, "")

	for _, c := range []struct {
		headers string // of the preflight: origin, method, headers
		status  int
		want    string // Access-Control-Allow-Origin, -Credentials, -Methods, -Headers, -Expose-Headers, -Max-Age
	}{
		{"https://app.example.com|PUT|", 200, "https://app.example.com|true|PUT, GET||ETag|3000"},
		{"https://app.example.com|PUT|Content-Type, X-AMZ-Date,x-amz-acl", 200, "https://app.example.com|true|PUT, GET|content-type, x-amz-date, x-amz-acl|ETag|3000"},
		{"https://a.b.dev.example.com|GET|", 200, "https://a.b.dev.example.com|true|PUT, GET||ETag|3000"},
		{"https://elsewhere.example|GET|", 200, "*||GET|||"},
		{"https://elsewhere.example|PUT|", 403, ""},
		{"https://app.example.com|DELETE|", 403, ""},
		{"https://app.example.com|PUT|authorization", 403, ""},
		{"https://app.example.com|PUT|x-amz-a b", 403, ""},
		{"https://app.example.com.evil.example|PUT|", 403, ""},
		{"https://app.example.com||", 400, ""},
		{"|GET|", 400, ""},
	} {
		part := strings.Split(c.headers, "|")
		var headers []string
		for i, name := range []string{origin, method, with} {
			if part[i] != "" {
				headers = append(headers, name, part[i])
			}
		}
		for _, target := range []string{"/bucket", "/bucket/key", "/bucket/not/there"} {
			a := ask("OPTIONS", target, headers...)
			var got []string
			for _, name := range []string{"Allow-Origin", "Allow-Credentials", "Allow-Methods", "Allow-Headers", "Expose-Headers", "Max-Age"} {
				got = append(got, a.Header.Get("Access-Control-"+name))
			}
			want := c.want
			if want == "" {
				want = "|||||"
			}
			if a.StatusCode != c.status || strings.Join(got, "|") != want || (c.status == 200) != (a.Header.Get("Vary") == corsVary) {
				t.Errorf("%s of %s: %d %q, want %d %q", c.headers, target, a.StatusCode, got, c.status, want)
			}
		}
	}

	// Real requests get the same headers, even if they fail. Otherwise, the page would not learn the reason.
	for _, c := range []struct {
		a    answer
		code string
		want string
	}{
		{h.do("GET", "/bucket/key", nil, origin, app), "", app},
		{h.do("GET", "/bucket/key", nil, origin, "https://elsewhere.example"), "", "*"},
		{h.do("PUT", "/bucket/key", []byte("b"), origin, "https://elsewhere.example"), "", ""},
		{h.do("GET", "/bucket/none", nil, origin, app), "NoSuchKey", app},
		{h.do("GET", "/bucket?list-type=2", nil, origin, app), "", app},
		{ask("GET", "/bucket/key", origin, app), "AccessDenied", app},
		{ask("PUT", "/bucket/key", origin, app), "AccessDenied", app},
		{h.do("GET", "/", nil, origin, app), "", ""},
	} {
		if got := c.a.Header.Get("Access-Control-Allow-Origin"); got != c.want || c.a.element("Code") != c.code && c.code != "" {
			t.Errorf("%d %s: allows %q, want %q", c.a.StatusCode, c.a.body, got, c.want)
		}
		if n := len(c.a.Header.Values("Vary")); n > 1 {
			t.Errorf("%d times Vary", n)
		}
	}
	h.want(h.do("DELETE", "/bucket?cors", nil), 204, "")
	h.want(ask("OPTIONS", "/bucket/key", origin, app, method, "GET"), 403, "AccessForbidden")
}

func TestCORSDocuments(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	rule := func(inner string) string {
		return "<CORSConfiguration><CORSRule>" + inner + "</CORSRule></CORSConfiguration>"
	}
	const fine = "<AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"
	for _, c := range []struct{ doc, code string }{
		{"", "MissingRequestBodyError"},
		{"<CORSConfiguration/>", "MalformedXML"},
		{rule(""), "MalformedXML"},
		{rule("<AllowedOrigin>*</AllowedOrigin>"), "MalformedXML"},
		{rule("<AllowedMethod>GET</AllowedMethod>"), "MalformedXML"},
		{rule(fine + "<MaxAgeSeconds>2147483648</MaxAgeSeconds>"), "MalformedXML"},
		{rule(fine + "<MaxAgeSeconds>soon</MaxAgeSeconds>"), "MalformedXML"},
		{rule(fine + "<AllowedThing>x</AllowedThing>"), "MalformedXML"},
		{rule("<AllowedOrigin>*</AllowedOrigin><AllowedMethod>get</AllowedMethod>"), "InvalidRequest"},
		{rule("<AllowedOrigin>*</AllowedOrigin><AllowedMethod>PATCH</AllowedMethod>"), "InvalidRequest"},
		{rule("<AllowedOrigin>http://*.*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"), "InvalidRequest"},
		{rule(fine + "<AllowedHeader>*-*</AllowedHeader>"), "InvalidRequest"},
		{rule(fine + "<ExposeHeader>*</ExposeHeader>"), "InvalidRequest"},
		{"<CORSConfiguration>" + strings.Repeat("<CORSRule>"+fine+"</CORSRule>", 101) + "</CORSConfiguration>", "InvalidRequest"},
	} {
		h.want(h.do("PUT", "/bucket?cors", []byte(c.doc)), 400, c.code)
		h.want(h.do("GET", "/bucket?cors", nil), 404, "NoSuchCORSConfiguration")
	}
	h.want(h.do("PUT", "/bucket?cors", []byte("<CORSConfiguration>"+strings.Repeat("<CORSRule>"+fine+"</CORSRule>", 100)+"</CORSConfiguration>")), 200, "")

	// An SDK reads back what it has written.
	c := h.client(h.srv)
	in := []types.CORSRule{{ID: aws.String("<&>"), AllowedHeaders: []string{"*"}, AllowedMethods: []string{"GET", "HEAD"}, AllowedOrigins: []string{"*"}, ExposeHeaders: []string{"ETag", "x-amz-id-2"}, MaxAgeSeconds: aws.Int32(0)}}
	if _, err := c.PutBucketCors(t.Context(), &s3.PutBucketCorsInput{Bucket: aws.String("bucket"), CORSConfiguration: &types.CORSConfiguration{CORSRules: in}}); err != nil {
		t.Fatal(err)
	}
	out, err := c.GetBucketCors(t.Context(), &s3.GetBucketCorsInput{Bucket: aws.String("bucket")})
	if err != nil || len(out.CORSRules) != 1 {
		t.Fatal(out, err)
	}
	if got := out.CORSRules[0]; *got.ID != "<&>" || got.MaxAgeSeconds == nil || *got.MaxAgeSeconds != 0 || strings.Join(got.AllowedMethods, " ") != "GET HEAD" || strings.Join(got.ExposeHeaders, " ") != "ETag x-amz-id-2" {
		t.Errorf("%+v", got)
	}
}

func TestPreflightIgnoresTheQuery(t *testing.T) {
	queries := []string{"acl&tagging", "unknown", "x-id=Newer", "uploadId=u&X-Amz-Signature=0", "uploads&AWSAccessKeyId=A&Expires=1&Signature=0"}
	for _, op := range operations() {
		queries = append(queries, op.sub+"&x-id="+op.name)
	}
	for _, h := range []*harness{newHarness(t), newHarness(t, asMinIO("*"))} {
		h.bucket("bucket")
		h.want(h.do("PUT", "/bucket?cors", []byte(corsDoc)), 200, "")
		for _, query := range queries {
			for _, path := range []string{"/bucket?", "/bucket/key?"} {
				h.want(h.unsigned("OPTIONS", path+query, "Origin", "https://app.example.com", "Access-Control-Request-Method", "PUT"), 200, "")
				h.want(h.unsigned("OPTIONS", path+query, "Origin", "https://other.example", "Access-Control-Request-Method", "PUT"), 403, "AccessForbidden")
			}
		}
	}
}
