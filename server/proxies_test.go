package server_test

import (
	"crypto/md5"
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// addedHeaders is a transport that adds headers to each request, as a proxy does.
type addedHeaders map[string]string

func (h addedHeaders) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for name, value := range h {
		r.Header.Set(name, value)
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestListenersBelieveOnlyTrustedProxies(t *testing.T) {
	proxy := addedHeaders{"X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "https"}
	for trusted, want := range map[string]int{"127.0.0.1": http.StatusOK, "10.0.0.0/8": http.StatusForbidden} {
		l := newLab(t, func(c *config.Config) { c.TrustedProxies = []string{trusted} })
		for _, condition := range []string{`"IpAddress":{"aws:SourceIp":"192.0.2.7"}`, `"Bool":{"aws:SecureTransport":"true"}`} {
			l.user("zoe", `{"Effect":"Allow","Action":"*","Resource":"*","Condition":{`+condition+`}}`)
			l.wants(want, "zoe", "GET", "/team?versioning=", proxy)

			key, secret := l.keys["zoe"][0], l.keys["zoe"][1]
			b, _ := l.signIn(key, secret)
			b.Transport = proxy
			if got, text := b.do("GET", "/api/admin/v1/status", "", ""); got != want {
				t.Errorf("console, trusting %s, %s: %d %.200s, want %d", trusted, condition, got, text, want)
			}

			req, err := http.NewRequestWithContext(t.Context(), "GET", l.admin.Base+"/v1/status", nil)
			if err != nil {
				t.Fatal(err)
			}
			sdktest.SignAdmin(t, req, key, secret)
			resp, err := proxy.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("admin API, trusting %s, %s: %d, want %d", trusted, condition, resp.StatusCode, want)
			}
		}
		wait.Until(t, time.Minute, "an audit record", func() bool { return len(l.records("GetBucketVersioning")) > 0 })
		if record := l.records("GetBucketVersioning")[0]; strings.Contains(record, "192.0.2.7") != (want == http.StatusOK) || strings.Contains(record, "tlsDetails") {
			t.Errorf("trusting %s: %s, want the forwarded address only of a trusted proxy, and no TLS details", trusted, record)
		}
	}
}

// through sends a GET as a proxy does, and returns the status.
func (l *lab) through(proxy addedHeaders, url string, prepare func(*http.Request)) int {
	l.Helper()
	r, err := http.NewRequestWithContext(l.Context(), "GET", url, nil)
	l.must(nil, err)
	prepare(r)
	code, _ := sdktest.Send(l, &http.Client{Transport: proxy}, r)
	return code
}

func TestAddressRulesFailClosedBehindAnUntrustedProxy(t *testing.T) {
	const outsiders = `{"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}`
	website := ports.Reserve(t)
	l := newLab(t, func(c *config.Config) { c.WebsiteListen = website })
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.wants(200, "root", "PUT", "/copies/a", nil)
	l.must(l.root.PutBucketWebsite(t.Context(), &s3.PutBucketWebsiteInput{Bucket: new("team"),
		WebsiteConfiguration: &types.WebsiteConfiguration{IndexDocument: &types.IndexDocument{Suffix: new("a")}}}))
	l.policy(anybody + "," + denyIf("s3:*", outsiders))
	l.user("zoe", `{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"*","Resource":"*","Condition":`+outsiders+`}`)
	zoe, browser := sdktest.Signer{Key: l.keys["zoe"][0], Secret: l.keys["zoe"][1]}, l.browserOf("zoe")
	link := browser.shares(200, "copies", "")
	console := func(proxy addedHeaders, path string) int {
		browser.Transport = proxy
		code, _ := browser.do("GET", path, "", "")
		return code
	}
	ways := map[string]func(addedHeaders) int{
		"S3": func(p addedHeaders) int { return l.through(p, l.s3+"/team/a", func(*http.Request) {}) },
		"presigned": func(p addedHeaders) int {
			return l.through(p, l.s3+"/copies/a", func(r *http.Request) { zoe.Presign(t, r, time.Minute) })
		},
		"website": func(p addedHeaders) int {
			return l.through(p, "http://"+website, func(r *http.Request) { r.Host = "team" })
		},
		"link": func(p addedHeaders) int {
			return l.through(p, l.console+"/"+link.Path+"?as=save&f=a", func(*http.Request) {})
		},
		"admin API": func(p addedHeaders) int {
			return l.through(p, l.admin.Base+"/v1/status", func(r *http.Request) { sdktest.SignAdmin(t, r, zoe.Key, zoe.Secret) })
		},
		"console's S3":    func(p addedHeaders) int { return console(p, "/api/file?bucket=copies&key=a") },
		"console's admin": func(p addedHeaders) int { return console(p, "/api/admin/v1/status") },
	}
	for name, get := range ways {
		if code := get(addedHeaders{}); code != http.StatusOK {
			t.Errorf("%s: an insider gets %d", name, code)
		}
		for _, proxy := range []addedHeaders{
			{"X-Forwarded-For": "203.0.113.7"},
			{"X-Forwarded-For": "127.0.0.9, 203.0.113.7, 127.0.0.8"},
			{"X-Forwarded-For": "127.0.0.9", "X-Real-IP": "203.0.113.7"},
			{"Forwarded": "for=_hidden"},
			{"X-Forwarded-Proto": "https"},
			{"X-Forwarded-Proto": "https", "X-Forwarded-For": "127.0.0.9"}, // the client has added the second one
		} {
			if code := get(proxy); code != http.StatusForbidden && code != http.StatusNotFound {
				t.Errorf("%s with %v: an outsider gets %d", name, proxy, code)
			}
		}
	}
}

func TestStatusNamesTheFlagForAnUntrustedProxy(t *testing.T) {
	for trusted, want := range map[string]bool{"10.0.0.0/8": true, "127.0.0.1": false} {
		l := newLab(t, func(c *config.Config) { c.TrustedProxies = []string{trusted} })
		l.wants(200, "root", "PUT", "/team/a", map[string]string{"X-Forwarded-For": "203.0.113.7"})
		s, err := admin.GetStatus.Call(t.Context(), l.admin, 0)
		l.must(nil, err)
		var text strings.Builder
		show.Status(&text, &s, time.Now())
		if strings.Contains(text.String(), "--trusted-proxies") != want || (want && !strings.Contains(text.String(), "from 127.0.0.1")) {
			t.Errorf("trusting %s: want the proxy and the flag to be named: %v, got\n%s", trusted, want, &text)
		}
	}
}

func TestCustomerKeysAreRejectedIfALocalProxyGotThemWithoutTLS(t *testing.T) {
	const prefix = "X-Amz-Server-Side-Encryption-Customer-"
	l, key := newLab(t), make([]byte, 32)
	sum := md5.Sum(key)
	for scheme, want := range map[string]int{"https": http.StatusOK, "http": http.StatusBadRequest} {
		l.wants(want, "root", "PUT", "/team/a", map[string]string{"X-Forwarded-Proto": scheme, prefix + "Algorithm": "AES256",
			prefix + "Key": base64.StdEncoding.EncodeToString(key), prefix + "Key-Md5": base64.StdEncoding.EncodeToString(sum[:])})
	}
}

func TestReplicationRuleKeepsTheForwardedAddressOfItsAuthor(t *testing.T) {
	tier.Integration(t)
	l, east := twoLabs(t)
	l.user("zoe", mayAddRules+allOwn)
	zoe := s3.New(l.as(l.keys["zoe"][0], l.keys["zoe"][1]).Options(), func(o *s3.Options) {
		o.HTTPClient = &http.Client{Transport: addedHeaders{"X-Forwarded-For": "203.0.113.7"}}
	})
	l.must(zoe.PutBucketReplication(t.Context(), &s3.PutBucketReplicationInput{Bucket: new("team"),
		ReplicationConfiguration: &types.ReplicationConfiguration{Role: new(""), Rules: []types.ReplicationRule{ruleTo("team", "in/")}}}))
	l.user("zoe", mayAddRules+ownIf(`{"IpAddress":{"aws:SourceIp":"127.0.0.0/8"}}`))
	l.wants(200, "root", "PUT", "/team/in/a", nil)
	wait.Until(t, time.Minute, "an attempt to send the object", func() bool {
		out, err := l.root.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new("team"), Key: new("in/a")})
		return err == nil && out.ReplicationStatus != "PENDING"
	})
	east.wants(404, "root", "GET", "/team/in/a", nil)
}
