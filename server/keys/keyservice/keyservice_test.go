package keyservice_test

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/kms"
	"cairn/s3api/kms/kmsapi"
	"cairn/s3api/wire/awsjson"
	"cairn/server/keys/keyservice"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/iamtest"
)

// transit responds like a transit engine, for the key payments and the token good.
func transit(t *testing.T) (*httptest.Server, *atomic.Pointer[string]) {
	t.Helper()
	good := new(atomic.Pointer[string])
	first := "first"
	good.Store(&first)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in map[string]string
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
		}
		say := func(status int, v any) {
			w.WriteHeader(status)
			_ = json.NewEncoder(w).Encode(v)
		}
		refuse := func(status int, text string) { say(status, map[string][]string{"errors": {text}}) }
		if r.URL.Path == "/v1/auth/approle/login" {
			if in["role_id"] != "role" || in["secret_id"] != "secret" {
				refuse(400, "invalid role or secret ID")
				return
			}
			say(200, map[string]any{"auth": map[string]string{"client_token": *good.Load()}})
			return
		}
		if r.Header.Get("X-Vault-Token") != *good.Load() {
			refuse(403, "permission denied")
			return
		}
		switch r.URL.Path {
		case "/v1/engines/transit/encrypt/payments":
			say(200, map[string]any{"data": map[string]string{"ciphertext": "vault:v1:" + in["plaintext"]}})
		case "/v1/engines/transit/decrypt/payments":
			text, ok := strings.CutPrefix(in["ciphertext"], "vault:v1:")
			if !ok {
				refuse(400, "invalid ciphertext: no prefix")
				return
			}
			say(200, map[string]any{"data": map[string]string{"plaintext": text}})
		case "/v1/engines/transit/encrypt/nonsense":
			_, _ = io.WriteString(w, "<html>")
		case "/v1/engines/transit/encrypt/sealed":
			refuse(503, "Vault is sealed")
		default:
			refuse(404, "unsupported path")
		}
	}))
	t.Cleanup(srv.Close)
	return srv, good
}

func want(t *testing.T, what string, err error, kind errs.Kind) {
	t.Helper()
	if !errs.Is(err, kind) {
		t.Errorf("%s: %v, want %v", what, err, kind)
	}
}

func TestVault(t *testing.T) {
	srv, good := transit(t)
	o := &kms.ExternalService{Name: "v", Kind: kms.KindVault, URL: srv.URL + "/", Mount: "engines/transit", Secrets: map[string]string{"role-id": "role", "secret-id": "secret"}}
	v, err := keyservice.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := v.Wrap(t.Context(), "payments", []byte("text"))
	if err != nil || string(sealed) != "vault:v1:"+base64.StdEncoding.EncodeToString([]byte("text")) {
		t.Fatalf("%q, %v", sealed, err)
	}
	next := "next"
	good.Store(&next) // the token has expired, and the role gets a new one
	if text, err := v.Unwrap(t.Context(), "payments", sealed); err != nil || string(text) != "text" {
		t.Errorf("%q, %v", text, err)
	}
	_, err = v.Unwrap(t.Context(), "payments", []byte("x"))
	want(t, "another text", err, errs.Corrupt)
	_, err = v.Wrap(t.Context(), "a/../payments", []byte("x"))
	want(t, "no such key", err, errs.NotFound)
	_, err = v.Wrap(t.Context(), "nonsense", []byte("x"))
	want(t, "nonsense", err, errs.Unavailable)
	_, err = v.Wrap(t.Context(), "sealed", []byte("x"))
	want(t, "sealed", err, errs.Unavailable)

	o.Secrets = map[string]string{"token": "old"}
	if v, err = keyservice.Open(o); err != nil {
		t.Fatal(err)
	}
	_, err = v.Wrap(t.Context(), "payments", []byte("x"))
	want(t, "a token that is not good", err, errs.AccessDenied)
	srv.Close()
	_, err = v.Wrap(t.Context(), "payments", []byte("x"))
	want(t, "nobody there", err, errs.Unavailable)
	for _, secrets := range []map[string]string{nil, {"role-id": "a"}, {"token": "a", "role-id": "a", "secret-id": "b"}} {
		o.Secrets = secrets
		_, err := keyservice.Open(o)
		want(t, "secrets that make no sense", err, errs.InvalidArgument)
	}
}

// amazon returns cairn's own KMS, which uses AWS's protocol, as other tests verify with aws-cli and the SDK. In every
// request, the given header must contain a text.
func amazon(t *testing.T, header, contains string) (*kms.Service, string) {
	t.Helper()
	s := kms.New(kms.Config{Meta: &iamtest.Meta{}, Seal: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil }})
	h := awsjson.New(awsjson.Config{}, kmsapi.Service(s))
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		call, err := h.Find(r.Header.Get("X-Amz-Target"), body)
		if err != nil || !strings.Contains(r.Header.Get(header), contains) {
			t.Error(err, r.Header)
			return
		}
		call.Context, call.Who = r.Context(), &policy.Identity{Account: "root-id", Number: policy.AccountNumber("root-id"), Root: true, ARN: "root"}
		status, answer, _ := h.Respond(call)
		w.WriteHeader(status)
		_, _ = w.Write(answer)
	}))
	t.Cleanup(srv.Close)
	return s, srv.URL
}

func TestAWS(t *testing.T) {
	s, url := amazon(t, "Authorization", "Credential=AK/"+time.Now().UTC().Format("20060102")+"/eu-west-1/kms/aws4_request")
	k, err := s.Create(t.Context(), kms.Spec{Account: "root-id"})
	if err != nil {
		t.Fatal(err)
	}
	w, err := keyservice.Open(&kms.ExternalService{Name: "a", Kind: kms.KindAWS, URL: url, Region: "eu-west-1", Secrets: map[string]string{"access-key": "AK", "secret-key": "SK"}})
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := w.Wrap(t.Context(), k.ARN, []byte("text"))
	if err != nil {
		t.Fatal(err)
	}
	if text, err := w.Unwrap(t.Context(), k.ARN, sealed); err != nil || string(text) != "text" {
		t.Errorf("%q, %v", text, err)
	}
	_, err = w.Wrap(t.Context(), "alias/none", []byte("x"))
	want(t, "no such key", err, errs.NotFound)
	_, err = w.Unwrap(t.Context(), k.ARN, []byte("x"))
	want(t, "another text", err, errs.Corrupt)
	if err := s.SetDisabled(t.Context(), k.ID, true); err != nil {
		t.Fatal(err)
	}
	_, err = w.Wrap(t.Context(), k.ARN, []byte("x"))
	want(t, "a disabled key", err, errs.InvalidState)
}

// TestManualRotation: AWS replaces the material of a key with a new key behind the same alias. Data encrypted with the
// former key can still be decrypted.
func TestManualRotation(t *testing.T) {
	s, url := amazon(t, "X-Amz-Security-Token", "session")
	w, err := keyservice.Open(&kms.ExternalService{Name: "a", Kind: kms.KindAWS, URL: url, Secrets: map[string]string{"access-key": "AK", "secret-key": "SK", "session-token": "session"}})
	if err != nil {
		t.Fatal(err)
	}
	var texts [][]byte
	for i := range 2 {
		k, err := s.Create(t.Context(), kms.Spec{Account: "root-id"})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.SetAlias(t.Context(), "root-id", "alias/payments", k.ID, i > 0); err != nil {
			t.Fatal(err)
		}
		sealed, err := w.Wrap(t.Context(), "alias/payments", []byte("text"))
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, sealed)
	}
	for i, sealed := range texts {
		if text, err := w.Unwrap(t.Context(), "alias/payments", sealed); err != nil || string(text) != "text" {
			t.Errorf("key %d: %q, %v", i, text, err)
		}
	}
}
