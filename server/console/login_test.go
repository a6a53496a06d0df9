package console

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/storage/base/errs"
)

// provider simulates an identity provider: it remembers the requests, and returns a token for the code "good".
type provider struct {
	asked url.Values
	nonce string // "": the requested one
}

func (p *provider) signIn(_ context.Context, params url.Values) (string, error) {
	p.asked = params
	return "https://login.test/auth?" + params.Encode(), nil
}

func (p *provider) redeem(_ context.Context, params url.Values) (_ string, info credentials.UserInfo, _ error) {
	proof := sha256.Sum256([]byte(params.Get("code_verifier")))
	if params.Get("code") != "good" || base64.RawURLEncoding.EncodeToString(proof[:]) != p.asked.Get("code_challenge") || params.Get("redirect_uri") != p.asked.Get("redirect_uri") {
		return "", info, errs.New(errs.AccessDenied, "", "", "invalid_grant")
	}
	nonce := p.nonce
	if nonce == "" {
		nonce = p.asked.Get("nonce")
	}
	claims := fmt.Sprintf(`{"nonce":%q,"sub":"1"}`, nonce)
	info.Claims = []byte(`{"sub":"1","email":"ann@example.com","email_verified":true}`) // must not name the session
	return "head." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".signature", info, nil
}

// TestLoginElsewhere follows a browser to an identity provider and back, and tries logins that must fail.
func TestLoginElsewhere(t *testing.T) {
	p := &provider{}
	refused, shared := false, fakeLinks{"TOKEN": {}}
	h := New(Config{People: newStage(t), Region: "us-east-1", About: func(string) About { return About{} },
		Logins: []Login{{Name: "Work", Role: "arn:role", Scope: "openid profile email", SignIn: p.signIn, Redeem: p.redeem}},
		Links:  shared,
		S3: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := r.ParseForm(); err != nil || r.Form.Get("Action") != "AssumeRoleWithWebIdentity" || r.Form.Get("RoleArn") != "arn:role" || r.Form.Get("RoleSessionName") != "user-1" || r.Header.Get("Authorization") != "" {
				t.Errorf("STS is asked %v %v", r.Form, err)
			}
			if credentials.UserInfoOf(r.Context()).Claims == nil {
				t.Error("STS gets only the token, want the claims of UserInfo too")
			}
			if refused {
				w.WriteHeader(http.StatusForbidden)
				io.WriteString(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>no</Message></Error></ErrorResponse>")
				return
			}
			fmt.Fprintf(w, "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>ASIAONE</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>to.ken</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
				time.Now().Add(time.Hour).UTC().Format(time.RFC3339))
		})})
	do := func(r *http.Request) *http.Response {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Result()
	}
	begin := func(body, origin string) (*http.Response, string) {
		r := httptest.NewRequest("POST", "https://store.test/api/login", strings.NewReader(body))
		r.Header.Set(askedBy, "1")
		r.Header.Set("Origin", origin)
		r.Header.Set("Sec-Fetch-Site", "same-origin")
		resp := do(r)
		var out struct{ URL string }
		_ = json.NewDecoder(resp.Body).Decode(&out)
		return resp, out.URL
	}
	// back sends the browser back from the provider, with its cookie. It returns the new location and the session.
	back := func(cookies []*http.Cookie, query url.Values) (string, string) {
		r := httptest.NewRequest("GET", "https://store.test/api/login?"+query.Encode(), nil)
		r.Header.Set("Sec-Fetch-Site", "cross-site")
		for _, c := range cookies {
			r.AddCookie(c)
		}
		resp := do(r)
		session := ""
		for _, c := range resp.Cookies() {
			if c.Name == cookieName {
				session = c.Value
			}
			if c.Name == loginCookie && c.MaxAge >= 0 {
				t.Error("the login can be used again")
			}
		}
		return resp.Header.Get("Location"), session
	}
	const ask = `{"name":"Work","page":"https://store.test/cairn/"}`
	login := func() ([]*http.Cookie, url.Values) {
		resp, to := begin(ask, "https://store.test")
		at, err := url.Parse(to)
		if err != nil || resp.StatusCode != 200 || at.Host != "login.test" || at.Query().Get("redirect_uri") != "https://store.test/cairn/api/login" || at.Query().Get("code_challenge_method") != "S256" {
			t.Fatalf("%s %s %v", resp.Status, to, err)
		}
		c := resp.Cookies()
		if len(c) != 1 || !c[0].HttpOnly || !c[0].Secure || strings.Contains(to, strings.Split(c[0].Value, ".")[0]) {
			t.Fatalf("cookies %v", c)
		}
		return c, url.Values{"state": at.Query()["state"], "code": {"good"}}
	}

	c, q := login()
	if to, session := back(c, q); to != "../" || !strings.HasPrefix(session, "ASIAONE.") || !strings.HasSuffix(session, ".to.ken") {
		t.Errorf("sent to %q with %q", to, session)
	}
	if shared["TOKEN"].Renewed.IsZero() {
		t.Error("the sign-in has not renewed the share links")
	}
	for what, test := range map[string]struct {
		change func(c *[]*http.Cookie, q url.Values)
		want   string
	}{
		"a link that somebody else made": {func(c *[]*http.Cookie, _ url.Values) { *c = nil }, loginStale},
		"another state":                  {func(_ *[]*http.Cookie, q url.Values) { q.Set("state", "x") }, loginStale},
		"no state":                       {func(_ *[]*http.Cookie, q url.Values) { q.Del("state") }, loginStale},
		"a cookie that is none":          {func(c *[]*http.Cookie, _ url.Values) { *c = []*http.Cookie{{Name: loginCookie, Value: "a.9.b"}} }, loginStale},
		"given up":                       {func(_ *[]*http.Cookie, q url.Values) { q.Del("code"); q.Set("error", "access_denied") }, loginRefused},
		"another code":                   {func(_ *[]*http.Cookie, q url.Values) { q.Set("code", "bad") }, loginRefused},
		"a token of another login":       {func(*[]*http.Cookie, url.Values) { p.nonce = "x" }, loginRefused},
		"no rights":                      {func(*[]*http.Cookie, url.Values) { refused = true }, loginNoRole},
	} {
		c, q := login()
		test.change(&c, q)
		if to, session := back(c, q); to != "../?login="+test.want || session != "" {
			t.Errorf("%s: sent to %q with %q, want %q", what, to, session, test.want)
		}
		p.nonce, refused = "", false
	}
	for body, origin := range map[string]string{ask: "https://evil.test", `{"name":"Work","page":"https://evil.test/"}`: "https://store.test", `{"name":"Other","page":"https://store.test/"}`: "https://store.test",
		`{"name":"Work","page":"https://store.test/?a"}`: "https://store.test", "x": "https://store.test"} {
		if resp, to := begin(body, origin); resp.StatusCode < 400 || to != "" || len(resp.Cookies()) > 0 {
			t.Errorf("%s from %s: %s %s", body, origin, resp.Status, to)
		}
	}
}

func TestSessionNames(t *testing.T) {
	for _, c := range []struct {
		of   tokenClaims
		want string
	}{
		{tokenClaims{Subject: "1"}, "user-1"}, {tokenClaims{Subject: "abc", User: "Ann Lee"}, "Ann-Lee"}, {tokenClaims{User: "ann", Email: "root@x", Verified: false}, "ann"},
		{tokenClaims{User: "ann", Email: "ann@x", Verified: "true"}, "ann@x"}, {tokenClaims{Subject: strings.Repeat("a", 100)}, strings.Repeat("a", 64)}, {tokenClaims{User: "日本"}, "user--"},
	} {
		if got := c.of.session(); got != c.want {
			t.Errorf("%+v: %q, want %q", c.of, got, c.want)
		}
	}
}
