package keyservice

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// vaultServer responds like a Vault. Its tokens expire.
type vaultServer struct {
	logins, renewals, lookups, requests int
	deny                                string // a key that no policy allows
	lease                               int    // lifetime of a token in seconds
	ends                                time.Time
	final                               time.Time // when renewals no longer help
	fixed                               bool      // not renewable
	refuse                              string    // respond to everything with status 400 and this text
}

func (v *vaultServer) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	v.serve(w, r)
	return w.Result(), nil
}

func (v *vaultServer) serve(w http.ResponseWriter, r *http.Request) {
	v.requests++
	say := func(status int, body string, args ...any) {
		w.WriteHeader(status)
		fmt.Fprintf(w, body, args...)
	}
	token := fmt.Sprintf("t%d", v.logins)
	switch path := strings.TrimPrefix(r.URL.Path, "/v1/"); {
	case v.refuse != "":
		say(400, `{"errors":[%q]}`, v.refuse)
	case path == "auth/approle/login":
		v.logins++
		v.ends = time.Now().Add(time.Duration(v.lease) * time.Second)
		say(200, `{"auth":{"client_token":"t%d","lease_duration":%d,"renewable":true}}`, v.logins, v.lease)
	case r.Header.Get("X-Vault-Token") != token, !time.Now().Before(v.ends), strings.HasSuffix(path, "/"+v.deny):
		say(403, `{"errors":["permission denied"]}`)
	case path == "auth/token/lookup-self" && r.Method == http.MethodGet: // the policy default allows this
		v.lookups++
		say(200, `{"data":{"ttl":%d,"creation_ttl":%d,"renewable":%t,"expire_time":"x"}}`, int(time.Until(v.ends).Seconds()), v.lease, !v.fixed)
	case path == "auth/token/renew-self" && r.Method == http.MethodPost && !v.fixed:
		v.renewals++
		if v.ends = time.Now().Add(time.Duration(v.lease) * time.Second); !v.final.IsZero() && v.ends.After(v.final) {
			v.ends = v.final
		}
		say(200, `{"auth":{"client_token":%q,"lease_duration":%d,"renewable":true}}`, token, int(time.Until(v.ends).Seconds()))
	case strings.HasPrefix(path, "transit/encrypt/"):
		var in struct{ Plaintext string }
		_ = json.NewDecoder(r.Body).Decode(&in)
		say(200, `{"data":{"ciphertext":"vault:v1:%s"}}`, in.Plaintext)
	default:
		say(404, `{"errors":[]}`)
	}
}

func (v *vaultServer) open(t *testing.T, secrets map[string]string) *vault {
	t.Helper()
	w, err := newVault(web{name: "v", client: &http.Client{Transport: v, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}},
		&kms.ExternalService{Name: "v", URL: "https://vault.test:8200", Secrets: secrets})
	if err != nil {
		t.Fatal(err)
	}
	return w.(*vault)
}

// TestAppRoleLogins: the service stores a token for every login, so cairn logs in only if that can help.
func TestAppRoleLogins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		srv := &vaultServer{lease: 3600, deny: "secret"}
		v := srv.open(t, map[string]string{"role-id": "r", "secret-id": "s"})
		use := func(key string, kind errs.Kind) {
			t.Helper()
			if _, err := v.Wrap(t.Context(), key, []byte("text")); (err == nil) != (kind == errs.Other) || err != nil && !errs.Is(err, kind) {
				t.Errorf("%s: %v", key, err)
			}
		}
		logins := func(what string, want int) {
			t.Helper()
			if srv.logins != want {
				t.Errorf("%s: %d logins, want %d", what, srv.logins, want)
			}
		}
		for range 20 {
			use("secret", errs.AccessDenied)
			use("payments", errs.Other)
		}
		logins("a key that the role may not use", 2)
		time.Sleep(2 * time.Minute)
		use("secret", errs.AccessDenied)
		logins("its policies may have changed", 3)
		time.Sleep(time.Hour)
		use("payments", errs.Other)
		logins("a token that has expired", 4)
		for i := range 3 {
			srv.ends = time.Now() // revoked
			use("payments", errs.Other)
			logins("a revoked token", 5+i)
		}
		srv.refuse, srv.ends = "invalid role or secret ID", time.Now()
		time.Sleep(time.Hour)
		before := srv.requests
		for range 20 {
			use("payments", errs.AccessDenied)
		}
		if n := srv.requests - before; n != 1 {
			t.Errorf("%d requests with credentials that are rejected: the service would lock the role out", n)
		}
		srv.refuse = ""
		time.Sleep(2 * time.Minute)
		use("payments", errs.Other)
	})
}

// TestRenew: a token stays valid as long as the service allows, and its end is known in advance.
func TestRenew(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, lease := range []time.Duration{2 * time.Minute, 20 * time.Minute, 24 * time.Hour, 768 * time.Hour} {
			began := time.Now()
			srv := &vaultServer{lease: int(lease.Seconds()), ends: began.Add(lease), final: began.Add(3 * lease)}
			v := srv.open(t, map[string]string{"token": "t0"})
			var expires time.Time
			var warned time.Duration // time before the end
			for time.Since(began) < 3*lease-time.Minute {
				got, err := v.Renew(t.Context())
				if err != nil {
					t.Fatalf("%v: after %v: %v", lease, time.Since(began), err)
				}
				if expires = got; warned == 0 && !got.IsZero() {
					warned = time.Until(srv.final)
				}
				time.Sleep(time.Minute)
			}
			if d := expires.Sub(srv.final); lease > 10*time.Minute && (d < -time.Second || d > time.Second) {
				t.Errorf("%v: expires %v from its last end", lease, d)
			}
			if lease > 10*time.Minute && warned < lease*2/5 {
				t.Errorf("%v: known only %v before", lease, warned)
			}
			if most := 24*int(3*lease/(24*time.Hour)+1) + 30; lease > time.Hour && srv.lookups > 2*most {
				t.Errorf("%v: looked up %d times", lease, srv.lookups)
			}
			time.Sleep(time.Minute)
			if _, err := v.Renew(t.Context()); !errs.Is(err, errs.AccessDenied) {
				t.Errorf("%v: after its end: %v", lease, err)
			}
		}
		srv := &vaultServer{lease: 3600, ends: time.Now().Add(time.Hour), fixed: true}
		if got, err := srv.open(t, map[string]string{"token": "t0"}).Renew(t.Context()); err != nil || !got.Equal(srv.ends) {
			t.Errorf("a token that cannot be renewed: %v, %v", got, err)
		}
	})
}

// TestErrorWords: status 400 has many meanings. An error of a replica that will take over must not look like a damaged
// ciphertext.
func TestErrorWords(t *testing.T) {
	for words, kind := range map[string]errs.Kind{
		"path disabled in replication DR secondary mode":                    errs.Unavailable,
		"invalid ciphertext: no prefix":                                     errs.Corrupt,
		"cipher: message authentication failed":                             errs.Corrupt,
		"encryption key not found":                                          errs.NotFound,
		"ciphertext or signature version is disallowed by policy (too old)": errs.InvalidState,
	} {
		v := (&vaultServer{refuse: words}).open(t, map[string]string{"token": "t0"})
		if _, err := v.Unwrap(t.Context(), "payments", []byte("vault:v1:x")); !errs.Is(err, kind) {
			t.Errorf("%s: %v", words, err)
		}
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestStandby: a standby that does not forward requests names the active node, and the token is sent to no other
// server.
func TestStandby(t *testing.T) {
	const path = "/v1/transit/encrypt/payments"
	for to, follows := range map[string]bool{
		"https://active.test:8200" + path: true, "http://active.test:8200" + path: false, "https://active.test/login": false, "https://u:p@active.test" + path: false, path: false, "": false, "https://standby.test" + path: true,
	} {
		active := &vaultServer{lease: 3600, ends: time.Now().Add(time.Hour)}
		v := active.open(t, map[string]string{"token": "t0"})
		v.client.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.URL.Host == "active.test:8200" {
				return active.RoundTrip(r)
			}
			if r.URL.Host == "active.test" {
				return nil, errors.New("the token goes elsewhere")
			}
			w := httptest.NewRecorder()
			w.Header().Set("Location", to)
			w.WriteHeader(http.StatusTemporaryRedirect)
			return w.Result(), nil
		})
		_, err := v.Wrap(t.Context(), "payments", []byte("text"))
		switch {
		case strings.Contains(to, "standby"): // each one redirects to the other
			if !errs.Is(err, errs.Unavailable) {
				t.Errorf("%s: %v", to, err)
			}
		case follows != (err == nil), err != nil && (!errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "api_addr")):
			t.Errorf("%s: %v", to, err)
		}
	}
}
