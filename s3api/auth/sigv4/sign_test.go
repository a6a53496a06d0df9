package sigv4

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestSign: Check accepts the results of Sign and Presign, and none of them after any byte has changed.
func TestSign(t *testing.T) {
	v, at := NewVerifier(), time.Unix(1_800_000_000, 0)
	keys := Keys{"ASIAONE", "its secret", "a/token+"}
	for _, key := range []string{"a", "a b/ü?#%+&=", "//..//<script>", strings.Repeat("\u202e", 300)} {
		r := &Request{Method: "PUT", Path: "/bucket/" + EscapePath(key), Query: "partNumber=1&uploadId=" + EscapeQuery(key), Host: "localhost", Header: http.Header{"X-Amz-Meta-A": {"b"}}, ContentLength: 3}
		v.Sign(r, keys, "us-east-1", "s3", at)
		check := func(r *Request, want bool) {
			t.Helper()
			a, ok, err := Parse(r)
			if err == nil && ok {
				_, err = v.Check(r, &a, keys.SecretKey)
			}
			if ok := ok && err == nil; ok != want {
				t.Errorf("%.40q: %v, want %v: %v", key, ok, want, err)
			}
		}
		check(r, true)
		r.Header.Set("X-Amz-Meta-A", "c")
		check(r, false)

		p := &Request{Method: "GET", Path: r.Path, Query: "versionId=" + EscapeQuery(key), Host: "s3.example.com", Header: http.Header{}}
		p.Query = v.Presign(p, keys, "us-east-1", at, time.Hour)
		check(p, true)
		p.Path += "x"
		check(p, false)
	}
}
