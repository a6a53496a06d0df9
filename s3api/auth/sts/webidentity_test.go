package sts_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha1"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

// issuer is a local identity provider.
type issuer struct {
	*httptest.Server
	key *ecdsa.PrivateKey

	mu    sync.Mutex
	keyID string
	asked int
	wrong func(w http.ResponseWriter, r *http.Request) bool // can replace the response
	more  string                                            // additional keys, each followed by a comma
}

func newIssuer(t *testing.T) *issuer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	i := &issuer{key: key, keyID: "one"}
	i.Server = httptest.NewUnstartedServer(i)
	i.Config.ErrorLog = log.New(io.Discard, "", 0)
	i.StartTLS()
	t.Cleanup(i.Close)
	return i
}

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.asked++
	switch {
	case i.wrong != nil && i.wrong(w, r):
	case r.URL.Path == "/realm/.well-known/openid-configuration":
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, i.URL+"/realm", i.URL+"/keys")
	case r.URL.Path == "/keys":
		own, err := json.Marshal(jose.JSONWebKey{Key: &i.key.PublicKey, KeyID: i.keyID, Algorithm: "ES256", Use: "sig"})
		if err != nil {
			panic(err)
		}
		fmt.Fprintf(w, `{"keys":[%s%s]}`, i.more, own)
	default:
		http.NotFound(w, r)
	}
}

// thumbprint returns the thumbprint of the server's certificate.
func (i *issuer) thumbprint() string {
	sum := sha1.Sum(i.Certificate().Raw)
	return hex.EncodeToString(sum[:])
}

// token signs claims. change replaces the default ones; nil removes a claim.
func (i *issuer) token(t *testing.T, change map[string]any) string {
	t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: i.key, KeyID: i.keyID}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]any{"iss": i.URL + "/realm", "sub": "repo:cairn:main", "aud": "s3", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(), "amr": []string{"pwd"}}
	for name, value := range change {
		if all[name] = value; value == nil {
			delete(all, name)
		}
	}
	text, err := jwt.Signed(signer).Claims(all).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func newFederated(t *testing.T) (*test, *issuer) {
	s, i := newTest(t), newIssuer(t)
	name := strings.TrimPrefix(i.URL, "https://") + "/realm"
	s.dir.provider = &iam.Provider{ARN: "arn:aws:iam::" + number + ":oidc-provider/" + name, URL: i.URL + "/realm", ClientIDs: []string{"s3"}, Thumbprints: []string{i.thumbprint()}}
	s.dir.role.Trust = parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":{"Federated":"`+s.dir.provider.ARN+`"},"Action":"sts:AssumeRoleWithWebIdentity",
		"Condition":{"StringLike":{"`+name+`:sub":"repo:cairn:*"},"StringEquals":{"`+name+`:aud":"s3","`+name+`:amr":"pwd"}}}`)
	return s, i
}

func (s *test) web(token string) (int, func(string) string) {
	s.Helper()
	return s.call(nil, "AssumeRoleWithWebIdentity", "RoleArn", roleARN, "RoleSessionName", "ci", "WebIdentityToken", token)
}

func TestStoredRoleAdmitsNoStrangerOfASharedIssuer(t *testing.T) {
	s, i := newFederated(t)
	s.dir.provider.ARN = "arn:aws:iam::" + number + ":oidc-provider/gitlab.com" // its URL stays local
	for _, principal := range []string{`{"Federated":"` + s.dir.provider.ARN + `"}`, `{"AWS":"*"}`} {
		s.dir.role.Trust = parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":`+principal+`,"Action":"sts:AssumeRoleWithWebIdentity"}`)
		if status, _ := s.web(i.token(t, nil)); status != http.StatusForbidden {
			t.Errorf("the principal %s: got %d, want 403", principal, status)
		}
	}
}

func TestWebIdentity(t *testing.T) {
	s, i := newFederated(t)
	status, of := s.web(i.token(t, nil))
	if status != 200 || of("SubjectFromWebIdentityToken") != "repo:cairn:main" || of("Audience") != "s3" || of("Provider") != s.dir.provider.ARN {
		t.Fatal(status, of(""))
	}
	if who := s.has(of); who.ARN != "arn:aws:sts::"+number+":assumed-role/reader/ci" || who.Context["aws:federatedprovider"][0] != s.dir.provider.ARN {
		t.Errorf("%+v", who)
	}
	if status, of := s.web(i.token(t, map[string]any{"aud": []string{"account"}, "azp": "s3"})); status != 200 || of("Audience") != "s3" {
		t.Error("the authorized party:", of(""))
	}
	hour := time.Hour / time.Second
	now := time.Now().Unix()
	other := newIssuer(t)
	other.URL = i.URL
	for _, c := range []struct {
		what, token, code string
	}{
		{"over", i.token(t, map[string]any{"exp": now - int64(hour)}), "ExpiredTokenException"},
		{"without an end", i.token(t, map[string]any{"exp": nil}), "InvalidIdentityToken"},
		{"not yet", i.token(t, map[string]any{"nbf": now + int64(hour)}), "InvalidIdentityToken"},
		{"for others", i.token(t, map[string]any{"aud": "mail"}), "InvalidIdentityToken"},
		{"by the party of others", i.token(t, map[string]any{"azp": "mail"}), "InvalidIdentityToken"},
		{"of an issuer nobody knows", i.token(t, map[string]any{"iss": "https://127.0.0.1:1"}), "InvalidIdentityToken"},
		{"signed by another", other.token(t, nil), "InvalidIdentityToken"},
		{"of nobody", i.token(t, map[string]any{"sub": ""}), "InvalidIdentityToken"},
		{"of another branch", i.token(t, map[string]any{"sub": "repo:other:main"}), "AccessDenied"},
		{"by another method", i.token(t, map[string]any{"amr": "otp"}), "AccessDenied"},
		{"with tags that the role does not let in", i.token(t, map[string]any{"https://aws.amazon.com/tags": map[string]any{"principal_tags": map[string]any{"a": []string{"b"}}}}), "AccessDenied"},
		{"no token", "a.b.c", "InvalidIdentityToken"},
		{"without a signature", "eyJhbGciOiJub25lIn0." + strings.Split(i.token(t, nil), ".")[1] + ".", "InvalidIdentityToken"},
	} {
		if status, of := s.web(c.token); status == 200 || of("Code") != c.code {
			t.Errorf("%s: %d %s, want %s", c.what, status, of(""), c.code)
		}
	}
	if i.asked != 2 {
		t.Errorf("the provider was asked %d times", i.asked)
	}
}

// TestLyingProviders: a provider with invalid metadata, or with URLs on another host, cannot authenticate users. It
// receives no further requests for a while.
func TestLyingProviders(t *testing.T) {
	elsewhere := newIssuer(t)
	for what, wrong := range map[string]func(*issuer, http.ResponseWriter, *http.Request) bool{
		"another name": func(i *issuer, w http.ResponseWriter, r *http.Request) bool {
			fmt.Fprintf(w, `{"issuer":"https://other","jwks_uri":%q}`, i.URL+"/keys")
			return true
		},
		"keys elsewhere": func(i *issuer, w http.ResponseWriter, r *http.Request) bool {
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, i.URL+"/realm", elsewhere.URL+"/keys")
			return true
		},
		"leads elsewhere": func(i *issuer, w http.ResponseWriter, r *http.Request) bool {
			http.Redirect(w, r, elsewhere.URL+r.URL.Path, http.StatusFound)
			return true
		},
		"endless": func(i *issuer, w http.ResponseWriter, r *http.Request) bool {
			for range 1000 {
				if _, err := w.Write(make([]byte, 64<<10)); err != nil {
					return true
				}
			}
			return true
		},
		"no keys": func(i *issuer, w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path == "/keys" {
				io.WriteString(w, `{"keys":[{"kty":"oct","k":"c2VjcmV0","kid":"one"}]}`)
			}
			return r.URL.Path == "/keys"
		},
	} {
		s, i := newFederated(t)
		i.wrong = func(w http.ResponseWriter, r *http.Request) bool { return wrong(i, w, r) }
		for range 3 {
			if status, of := s.web(i.token(t, nil)); status == 200 || of("Code") != "IDPCommunicationError" {
				t.Errorf("%s: %s", what, of(""))
			}
		}
		i.mu.Lock()
		if i.asked > 2 {
			t.Errorf("%s: asked %d times", what, i.asked)
		}
		i.mu.Unlock()
	}
	if elsewhere.asked > 0 {
		t.Error("another host was asked")
	}
	s, i := newFederated(t)
	s.dir.provider.Thumbprints = []string{elsewhere.thumbprint()[1:] + "0"}
	if status, of := s.web(i.token(t, nil)); status == 200 || of("Code") != "IDPCommunicationError" {
		t.Errorf("a certificate nobody vouches for: %s", of(""))
	}
}

// TestTagsOfTokens: a role's trust policy can have conditions on the tags in a token.
func TestTagsOfTokens(t *testing.T) {
	s, i := newFederated(t)
	s.dir.role.Trust = parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":{"Federated":"`+s.dir.provider.ARN+`"},"Action":["sts:AssumeRoleWithWebIdentity","sts:TagSession"],
		"Condition":{"StringEquals":{"aws:RequestTag/team":"red"},"ForAllValues:StringEquals":{"aws:TagKeys":["team"]}}}`)
	tagged := func(tags map[string][]string) map[string]any {
		return map[string]any{"https://aws.amazon.com/tags": map[string]any{"principal_tags": tags}}
	}
	if status, of := s.web(i.token(t, tagged(map[string][]string{"team": {"red"}}))); status != 200 || len(s.has(of).Tags) != 1 {
		t.Error(status, of(""))
	}
	for _, tags := range []map[string][]string{nil, {"team": {"blue"}}, {"team": {"red"}, "more": {"x"}}} {
		if status, of := s.web(i.token(t, tagged(tags))); status != 403 {
			t.Error(tags, status, of(""))
		}
	}
}

// TestKeysOfOtherKinds: keys of unknown types have no effect.
func TestKeysOfOtherKinds(t *testing.T) {
	for what, key := range map[string]string{
		"Ed448":     `{"kty":"OKP","crv":"Ed448","kid":"a","x":"X9dEm1m0Yf0s54fsYWrUah2hNCSFpw4fig6nXYDpZ3jt8SR2m0bHBhvWeD3x5Q9s0foavq_oJWGA"}`,
		"X25519":    `{"kty":"OKP","crv":"X25519","kid":"a","x":"3p7bfXt9wbTTW2HC7OQ1Nz-DQ8hbeGdNrfx-FG-IK08"}`,
		"secp256k1": `{"kty":"EC","crv":"secp256k1","kid":"a","x":"AAAA","y":"AAAA"}`,
		"ML-DSA":    `{"kty":"AKP","alg":"ML-DSA-65","kid":"a","pub":"AAAA"}`,
		"a number":  `7`,
		"no kind":   `{"kid":"a"}`,
		"a secret":  `{"kty":"oct","k":"c2VjcmV0","kid":"a"}`,
	} {
		s, i := newFederated(t)
		i.more = key + ","
		if status, of := s.web(i.token(t, nil)); status != 200 {
			t.Errorf("%s: %s", what, of(""))
		}
	}
}

// TestProviderThatComesAndGoes: a provider replaces its keys, fails and returns. Meanwhile, tokens with a known key are
// always accepted, no matter which tokens other clients send.
func TestProviderThatComesAndGoes(t *testing.T) {
	s, i := newFederated(t)
	want := func(what, token, code string) {
		t.Helper()
		if status, of := s.web(token); (status == 200) != (code == "") || of("Code") != code {
			t.Errorf("%s: %d %s, want %q", what, status, of(""), code)
		}
	}
	down := func(is bool) {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.wrong = nil
		if is {
			i.wrong = func(w http.ResponseWriter, _ *http.Request) bool { w.WriteHeader(http.StatusBadGateway); return true }
		}
	}
	asked := func() int { i.mu.Lock(); defer i.mu.Unlock(); return i.asked }
	strange := "eyJhbGciOiJFUzI1NiIsImtpZCI6Im5vbmUifQ." + strings.Split(i.token(t, nil), ".")[1] + ".AAAA" // of a key named none
	old := i.token(t, nil)
	want("first", old, "")

	down(true)
	s.later += time.Minute
	before := asked()
	for range 5 {
		want("a stranger while it is down", strange, "IDPCommunicationError")
		want("meanwhile", old, "")
	}
	if n := asked() - before; n != 1 {
		t.Errorf("strangers had it asked %d times", n)
	}
	s.later += 2 * time.Hour
	want("after hours without it", old, "")
	s.later += 24 * time.Hour
	want("after a day without it", old, "IDPCommunicationError")

	down(false)
	s.later += time.Minute
	want("it is back", old, "")
	i.mu.Lock()
	i.keyID = "two"
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	i.key = key
	i.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	want("of the old key until it is asked again", old, "")
	s.later += time.Minute
	want("of the new key", i.token(t, nil), "")
	want("of the old key", old, "InvalidIdentityToken")
}

// TestFlatClaims: providers that cannot nest claims have one claim for each tag.
func TestFlatClaims(t *testing.T) {
	s, i := newFederated(t)
	const aws = "https://aws.amazon.com/"
	allow := func(actions, condition string) {
		s.dir.role.Trust = parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":{"Federated":"`+s.dir.provider.ARN+`"},"Action":`+actions+`,"Condition":`+condition+`}`)
	}
	allow(`["sts:AssumeRoleWithWebIdentity","sts:TagSession","sts:SetSourceIdentity"]`, `{"StringEquals":{"aws:RequestTag/team":"red","sts:SourceIdentity":"ann"}}`)
	token := i.token(t, map[string]any{aws + "tags/principal_tags/team": "red", aws + "tags/principal_tags/cost": []string{"1"}, aws + "tags/transitive_tag_keys": []string{"team"}, aws + "source_identity": "ann"})
	status, of := s.web(token)
	if status != 200 || of("SourceIdentity") != "ann" {
		t.Fatal(status, of(""))
	}
	who := s.has(of)
	if len(who.Tags) != 2 || who.Tags[1].Key != "team" || who.Tags[1].Value != "red" || who.Context["aws:sourceidentity"][0] != "ann" || who.Context["sts:transitivetagkeys"][0] != "team" {
		t.Errorf("%+v", who)
	}
	// The identity comes from the token, not from the client.
	plain := i.token(t, map[string]any{aws + "tags/principal_tags/team": "red"})
	if status, of := s.call(nil, "AssumeRoleWithWebIdentity", "RoleArn", roleARN, "RoleSessionName", "ci", "WebIdentityToken", plain, "SourceIdentity", "ann"); status != 403 {
		t.Error(status, of(""))
	}
	allow(`["sts:AssumeRoleWithWebIdentity","sts:TagSession"]`, `{"StringEquals":{"aws:RequestTag/team":"red"}}`)
	if status, of := s.web(token); status != 403 {
		t.Error("a source identity that the role does not let in:", status, of(""))
	}
}

// TestProxy: requests to identity providers use the proxy of the environment, like requests to key services.
func TestProxy(t *testing.T) {
	s, i := newFederated(t)
	var through atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		through.Add(1)
		if r.Method != http.MethodConnect || r.Host != strings.TrimPrefix(i.URL, "https://") {
			t.Errorf("%s %s", r.Method, r.Host)
			return
		}
		to, err := net.Dial("tcp", r.Host)
		if err != nil {
			t.Error(err)
			return
		}
		defer to.Close()
		from, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer from.Close()
		io.WriteString(from, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(to, from)
		io.Copy(from, to)
	}))
	defer proxy.Close()
	s.proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }
	if status, of := s.web(i.token(t, nil)); status != 200 || through.Load() != 2 {
		t.Error(through.Load(), status, of(""))
	}
}

func TestProgramEscapesNoDenyOnAClaimFromUserInfo(t *testing.T) {
	for _, c := range []struct {
		deny, userInfo string
		want           int // for a token without groups
	}{{"trust", "own", 403}, {"group", "own", 403}, {"", "own", 200}, {"trust", "", 200}, {"trust", "elsewhere", 200}} {
		s, i := newFederated(t)
		endpoint := map[string]string{"own": i.URL + "/userinfo", "elsewhere": newIssuer(t).URL}[c.userInfo]
		i.wrong = func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != "/keys" {
				fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q,"userinfo_endpoint":%q}`, i.URL+"/realm", i.URL+"/keys", endpoint)
			}
			return r.URL.Path != "/keys"
		}
		effect := "Allow"
		switch c.deny {
		case "trust":
			to := `"Principal":{"Federated":"` + s.dir.provider.ARN + `"},"Action":"sts:AssumeRoleWithWebIdentity"`
			s.dir.role.Trust = parse(t, policy.ParseTrust, fmt.Sprintf(`[{"Effect":"Allow",%s},{"Effect":"Deny",%[1]s,
				"Condition":{"ForAnyValue:StringEquals":{"%s:groups":"guests"}}}]`, to, strings.TrimPrefix(s.dir.provider.URL, "https://")))
		case "group":
			effect = "Deny"
		}
		s.dir.role.Identity.RoleGroups = []policy.MappedGroup{{Source: s.dir.provider.URL, External: "guests",
			Policies: []*policy.Policy{parse(t, policy.ParseIdentity, `{"Effect":"`+effect+`","Action":"*","Resource":"*"}`)}}}
		without, _ := s.web(i.token(t, nil))
		if with, _ := s.web(i.token(t, map[string]any{"groups": []string{}})); without != c.want || with != 200 {
			t.Errorf("%+v: got %d without the claim and %d with it, want %d and 200", c, without, with, c.want)
		}
	}
}
