package s3api

import (
	"net/http"
	"strings"
	"testing"
)

func TestEveryRegionWorksUnlessOneIsSet(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.AnyRegion = true })
	for _, region := range []string{"eu-central-1", "auto", "home"} {
		location := "<CreateBucketConfiguration><LocationConstraint>" + region + "</LocationConstraint></CreateBucketConfiguration>"
		h.want(h.inRegion(region, "PUT", "/"+region, location), 200, "")
		h.want(h.inRegion(region, "PUT", "/"+region+"/key", "data"), 200, "")
		h.want(h.inRegion(region, "HEAD", "/"+region+"/key", ""), 200, "")
		h.want(h.do("GET", "/"+region+"/key", nil), 200, "")
	}
	if got := h.sendUnsigned("HEAD", "/auto").Header.Get("X-Amz-Bucket-Region"); got != DefaultRegion {
		t.Errorf("an unsigned HeadBucket names the region %q, want %q", got, DefaultRegion)
	}
	h.want(h.inRegion(strings.Repeat("r", regionBytesMax+1), "GET", "/auto", ""), 400, "AuthorizationHeaderMalformed")
	h.secret = "another-secret"
	h.want(h.inRegion("auto", "GET", "/auto", ""), 403, "SignatureDoesNotMatch")
}

func TestErrorsNameTheRequiredRegion(t *testing.T) {
	const region = "eu-west-1"
	h := newHarness(t, func(c *Config) { c.Region = region })
	h.want(h.do("PUT", "/bucket", nil), 200, "")
	for _, c := range []struct {
		name   string
		got    answer
		status int
		region string
	}{
		{"HeadBucket for another region", h.inRegion("eu-central-1", "HEAD", "/bucket", ""), 400, region},
		{"HeadObject for another region", h.inRegion("eu-central-1", "HEAD", "/bucket/key", ""), 400, region},
		{"PutObject for another region", h.inRegion("auto", "PUT", "/bucket/key", "data"), 400, region},
		{"unsigned HeadBucket", h.sendUnsigned("HEAD", "/bucket"), 403, region},
		{"missing bucket", h.do("HEAD", "/missing", nil), 404, ""},
	} {
		if got := c.got.Header.Get("X-Amz-Bucket-Region"); c.got.StatusCode != c.status || got != c.region {
			t.Errorf("%s: got status %d and region %q, want %d and %q", c.name, c.got.StatusCode, got, c.status, c.region)
		}
	}
}

// sendUnsigned is unsigned with a real connection, which gives the names of response headers their canonical form.
func (h *harness) sendUnsigned(method, target string) answer {
	req := h.request(method, target, nil)
	req.Header = http.Header{}
	return h.send(req)
}
