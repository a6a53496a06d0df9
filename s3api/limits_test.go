package s3api

import (
	"strings"
	"testing"
)

// TestMessagesNameTheLimit looks only at Message, because most clients show no other element of an error.
func TestMessagesNameTheLimit(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.want(h.do("PUT", "/bucket/k", nil), 200, "")
	text := func(n int) string { return strings.Repeat("x", n) }
	header := func(name, value string) answer { return h.do("PUT", "/bucket/k", nil, name, value) }
	list := func(method, target, path, item string, n int) answer {
		var before, after string
		for name := range strings.FieldsSeq(path) {
			before, after = before+"<"+name+">", "</"+name+">"+after
		}
		return h.proven(method, target, before+strings.Repeat(item, n)+after)
	}
	const (
		tag   = "<Tag><Key>k</Key><Value>v</Value></Tag>"
		grant = `<Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>alice-id</ID></Grantee><Permission>READ</Permission></Grant>`
	)
	cors := "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>" + text(1000) + "</AllowedOrigin></CORSRule>"
	for _, c := range []struct {
		name, limit string
		got         answer
	}{
		{"key", "1024", h.do("PUT", "/bucket/"+text(1025), nil)},
		{"content headers", "8192", header("Content-Disposition", text(8193))},
		{"user metadata", "2048", header("X-Amz-Meta-A", text(2048))},
		{"redirect", "2048", header("X-Amz-Website-Redirect-Location", "/"+text(2048))},
		{"name of a tag", "128", header("X-Amz-Tagging", text(129)+"=v")},
		{"value of a tag", "256", header("X-Amz-Tagging", "k="+text(257))},
		{"tags", "10", list("PUT", "/bucket/k?tagging", "Tagging TagSet", tag, 11)},
		{"far too many tags", "10", list("PUT", "/bucket/k?tagging", "Tagging TagSet", tag, 2000)},
		{"tags of a bucket", "50", list("PUT", "/bucket?tagging", "Tagging TagSet", tag, 51)},
		{"keys to delete", "1000", list("POST", "/bucket?delete", "Delete", "<Object><Key>k</Key></Object>", 1001)},
		{"grants", "100", list("PUT", "/bucket?acl", "AccessControlPolicy AccessControlList", grant, 101)},
		{"CORS rules", "100", list("PUT", "/bucket?cors", "CORSConfiguration", cors, 101)},
		{"size of CORS rules", "65536", list("PUT", "/bucket?cors", "CORSConfiguration", cors, 99)},
		{"website rules", "50", list("PUT", "/bucket?website", "WebsiteConfiguration RoutingRules", "<RoutingRule><Redirect><HostName>h</HostName></Redirect></RoutingRule>", 51)},
		{"items", "200000", list("PUT", "/bucket?cors", "CORSConfiguration", "<a/>", 200_001)},
	} {
		if message := c.got.element("Message"); !strings.Contains(strings.TrimSuffix(message, ".")+" ", " "+c.limit+" ") {
			t.Errorf("%s: got %s %q, want a message with the limit %s", c.name, c.got.code(), message, c.limit)
		}
	}
}

func TestWebPagesCanReadTheLimitOfKeys(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.want(h.proven("PUT", "/bucket?cors", "<CORSConfiguration><CORSRule><AllowedMethod>PUT</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>"), 200, "")
	target := "/bucket/" + strings.Repeat("x", 1025)
	h.want(h.do("OPTIONS", target, nil, "Origin", "https://example.com", "Access-Control-Request-Method", "PUT"), 200, "")
	if a := h.want(h.do("PUT", target, nil, "Origin", "https://example.com"), 400, "KeyTooLongError"); a.Header.Get("Access-Control-Allow-Origin") == "" {
		t.Errorf("got %v, want an error that the page may read", a.Header)
	}
}
