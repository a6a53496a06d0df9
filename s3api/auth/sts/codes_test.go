package sts_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"cairn/s3api/auth/sts"
	"cairn/storage/base/errs"
)

// TestCodes: a code and its proof are sent only to the registered provider.
func TestCodes(t *testing.T) {
	s, i := newFederated(t)
	elsewhere := newIssuer(t)
	tokens, userInfo, answer := i.URL+"/token", i.URL+"/userinfo", ""
	i.wrong = func(w http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Path {
		case "/realm/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q,"authorization_endpoint":%q,"token_endpoint":%q,"userinfo_endpoint":%q}`,
				i.URL+"/realm", i.URL+"/keys", i.URL+"/auth?realm=1", tokens, userInfo)
		case "/userinfo":
			fmt.Fprintf(w, `{"sub":%q}`, r.Header.Get("Authorization"))
		case "/token":
			id, secret, _ := r.BasicAuth()
			if err := r.ParseForm(); err != nil {
				t.Error(err)
			}
			answer = fmt.Sprint(r.Method, id, " ", secret, r.PostForm)
			switch r.PostForm.Get("code") {
			case "good":
				fmt.Fprint(w, `{"id_token":"a.b.c","access_token":"access"}`)
			case "away":
				http.Redirect(w, r, elsewhere.URL+"/token", http.StatusTemporaryRedirect)
			default:
				http.Error(w, `{"error":"invalid_grant"}`, http.StatusBadRequest)
			}
		default:
			return false
		}
		return true
	}
	codes := sts.NewCodes(sts.Config{Roles: s.dir})
	client := sts.Client{Issuer: i.URL + "/realm", Role: roleARN, Secret: "a+b"}
	to, err := codes.SignIn(t.Context(), client, url.Values{"state": {"x y"}, "client_id": {"other"}})
	if want := i.URL + "/auth?client_id=s3&realm=1&response_type=code&state=x+y"; err != nil || to != want {
		t.Errorf("%s %v, want %s", to, err, want)
	}
	redeem := func(code string) (string, error) {
		token, info, err := codes.Redeem(t.Context(), client, url.Values{"code": {code}, "code_verifier": {"v"}})
		if want := `{"sub":"Bearer access"}`; err == nil && (string(info.Claims) == want) != strings.HasPrefix(userInfo, i.URL) {
			t.Errorf("UserInfo at %s: got %s, want %s only from the provider's host", userInfo, info.Claims, want)
		}
		return token, err
	}
	if token, err := redeem("good"); err != nil || token != "a.b.c" {
		t.Errorf("%s %v", token, err)
	}
	if want := "POSTs3 a%2Bbmap[client_id:[s3] code:[good] code_verifier:[v] grant_type:[authorization_code]]"; answer != want {
		t.Errorf("the provider got %s, want %s", answer, want)
	}
	if _, err := redeem("bad"); !errs.Is(err, errs.AccessDenied) || !strings.Contains(err.Error(), "invalid_grant") {
		t.Errorf("another code: %v", err)
	}
	if _, err := redeem("away"); err == nil {
		t.Error("it follows to elsewhere")
	}
	userInfo = elsewhere.URL + "/userinfo"
	codes = sts.NewCodes(sts.Config{Roles: s.dir})
	if _, err := redeem("good"); err != nil {
		t.Errorf("UserInfo elsewhere: got %v, want the token", err)
	}
	tokens = elsewhere.URL + "/token"
	codes = sts.NewCodes(sts.Config{Roles: s.dir})
	if _, err := redeem("good"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("tokens elsewhere: %v", err)
	}
	client.Issuer = "https://other"
	if _, err := codes.SignIn(t.Context(), client, nil); !errs.Is(err, errs.NotFound) {
		t.Errorf("a provider that is not registered: %v", err)
	}
	if elsewhere.asked > 0 {
		t.Error("another host was asked")
	}
}
