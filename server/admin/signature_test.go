package admin

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"cairn/test/testkit"
)

// echoEndpoint is an operation that counts its calls, and returns its body.
type echoEndpoint struct {
	Endpoint[*TokenResponse, *TokenResponse]
	calls atomic.Int32
}

// startEcho returns a client for an API. change sees each request on its way there.
func startEcho(t *testing.T, cfg Config, change func(*http.Request)) (*echoEndpoint, *Client) {
	e := &echoEndpoint{pattern: "POST /v1/echo", action: "cairn:Echo", request: jsonBody[TokenResponse]("the text")}
	cfg.AccessKey, cfg.SecretKey = "AK", "SK"
	api := New([]Handler{e.Handle(func(_ context.Context, in *TokenResponse) (*TokenResponse, error) {
		e.calls.Add(1)
		return in, nil
	})}, cfg)
	return e, clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		change(r)
		api.ServeHTTP(w, r)
	})
}

func clientOf(t *testing.T, h http.HandlerFunc) *Client {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
}

func unchanged(*http.Request) {}

func (e *echoEndpoint) wantSuccess(t *testing.T, c *Client) {
	t.Helper()
	if out, err := e.Call(t.Context(), c, &TokenResponse{"text"}); err != nil || out.Token != "text" || e.calls.Load() != 1 {
		t.Errorf("got %q (%v) after %d calls, want the text after one", out.Token, err, e.calls.Load())
	}
}

func TestChangedSignedRequestHasNoEffect(t *testing.T) {
	other := []byte(`{"token":"other"}`)
	replace := func(r *http.Request) { r.Body = io.NopCloser(bytes.NewReader(other)) }
	for name, change := range map[string]func(*http.Request){
		"body":          replace,
		"body and hash": func(r *http.Request) { replace(r); r.Header.Set("X-Amz-Content-Sha256", hashOf(other)) },
		"no body":       func(r *http.Request) { r.Body, r.ContentLength = http.NoBody, 0 },
		"query":         func(r *http.Request) { r.URL.RawQuery = "force=true" },
		"no nonce":      func(r *http.Request) { r.Header.Del(nonceHeader); r.Host = anyHost },
		"time": func(r *http.Request) {
			r.Header.Set("X-Amz-Date", time.Now().UTC().Add(9*time.Second).Format("20060102T150405Z"))
		},
	} {
		e, c := startEcho(t, Config{}, change)
		if _, err := e.Call(t.Context(), c, &TokenResponse{"text"}); statusOf(err)/100 != 4 || e.calls.Load() > 0 {
			t.Errorf("%s: got %v after %d calls, want a rejection", name, err, e.calls.Load())
		}
	}
}

func TestSignatureOfAnSDKHoldsOnlyForItsBodyTimeAndService(t *testing.T) {
	const body = `{"token":"text"}`
	hash := hashOf([]byte(body))
	_, c := startEcho(t, Config{}, unchanged)
	for _, x := range []struct {
		hash, service string
		age           time.Duration
		want          int
	}{
		{hash, "admin", 0, 200}, {hash, "admin", 2 * time.Minute, 401}, {hash, "admin", -2 * time.Minute, 401}, {hash, "s3", 0, 400},
		{hashOf([]byte("{}")), "admin", 0, 400}, {hashOf(nil), "admin", 0, 400}, {"UNSIGNED-PAYLOAD", "admin", 0, 400},
	} {
		r, err := http.NewRequest("POST", c.Base+"/v1/echo?a=b%20c", strings.NewReader(body))
		testkit.Must(t, err)
		r.Header.Set("X-Amz-Content-Sha256", x.hash)
		keys := aws.Credentials{AccessKeyID: "AK", SecretAccessKey: "SK"}
		testkit.Must(t, v4.NewSigner().SignHTTP(t.Context(), keys, r, x.hash, x.service, "cairn", time.Now().Add(-x.age)))
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		text, _ := io.ReadAll(resp.Body)
		if resp.Body.Close(); resp.StatusCode != x.want || x.want == 200 && !bytes.Contains(text, []byte(`"text"`)) {
			t.Errorf("%+v: got %s %s", x, resp.Status, text)
		}
	}
}

func TestClientReachesAServerWhoseClockIsWrong(t *testing.T) {
	for _, years := range []int{-20, 20} {
		e, c := startEcho(t, Config{Now: func() time.Time { return time.Now().AddDate(years, 0, 0) }}, unchanged)
		e.wantSuccess(t, c)
	}
}

func TestSignatureSurvivesAProxyThatChangesHostAndPath(t *testing.T) {
	e, direct := startEcho(t, Config{}, unchanged)
	target, err := url.Parse(direct.Base)
	testkit.Must(t, err)
	c := clientOf(t, http.StripPrefix("/cairn", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}).ServeHTTP)
	c.Base += "/cairn"
	e.wantSuccess(t, c)
}

func TestJoinTokenOfAServerWithoutTheSecretIsRejected(t *testing.T) {
	c := clientOf(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"token":"x"}`) })
	if out, err := CreateJoinToken.Call(t.Context(), c, time.Hour); err == nil || out.Token != "" {
		t.Errorf("got the token %q (%v), want an error", out.Token, err)
	}
}

func TestBasicAuthenticationIsRejected(t *testing.T) {
	e, c := startEcho(t, Config{}, unchanged)
	resp, err := http.Post(strings.Replace(c.Base, "//", "//AK:SK@", 1)+"/v1/echo", "", strings.NewReader("{}"))
	testkit.Must(t, err)
	if resp.Body.Close(); resp.StatusCode != http.StatusUnauthorized || strings.Contains(resp.Header.Get("WWW-Authenticate"), "Basic") {
		t.Errorf("got %s %v, want 401 that asks for no password", resp.Status, resp.Header)
	}
	e.wantSuccess(t, c)
}
