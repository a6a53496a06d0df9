package keyservice

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/sync/semaphore"

	"cairn/s3api/kms"
	"cairn/storage/base/errs"
)

// vault is a transit engine. Requests use either a fixed token, which Renew keeps from expiring, or an AppRole, which
// logs in for a new token when the current one expires.
type vault struct {
	web
	base, mount, namespace string
	role, secret           string
	token                  token
	renewal                renewal
}

func newVault(w web, o *kms.ExternalService) (kms.Wrapper, error) {
	v := &vault{web: w, base: strings.TrimSuffix(o.URL, "/") + "/v1/", mount: strings.Trim(cmp.Or(o.Mount, "transit"), "/"), namespace: o.Namespace,
		role: o.Secrets["role-id"], secret: o.Secrets["secret-id"]}
	v.token = token{turn: semaphore.NewWeighted(1), now: o.Secrets["token"]}
	v.renewal.turn = semaphore.NewWeighted(1)
	if (v.token.now == "") == (v.role == "") || (v.role == "") != (v.secret == "") {
		return nil, errs.New(errs.InvalidArgument, "", o.Name, "a Vault or OpenBao is asked with a token, or with a role-id and a secret-id")
	}
	return v, nil
}

func (v *vault) Wrap(ctx context.Context, key string, text []byte) ([]byte, error) {
	var out struct{ Ciphertext string }
	err := v.transit(ctx, "encrypt", key, struct {
		Plaintext []byte `json:"plaintext"`
	}{text}, &out)
	if err == nil && out.Ciphertext == "" {
		err = errs.New(errs.Unavailable, "", v.name, "its response has no ciphertext")
	}
	return []byte(out.Ciphertext), err
}

func (v *vault) Unwrap(ctx context.Context, key string, sealed []byte) ([]byte, error) {
	var out struct{ Plaintext []byte }
	err := v.transit(ctx, "decrypt", key, struct {
		Ciphertext string `json:"ciphertext"`
	}{string(sealed)}, &out)
	return out.Plaintext, err
}

func (v *vault) transit(ctx context.Context, what, key string, in, out any) error {
	token, err := v.login(ctx, "")
	if err != nil {
		return err
	}
	path := v.mount + "/" + what + "/" + url.PathEscape(key)
	a, err := v.send(ctx, http.MethodPost, path, token, in)
	if err == nil && a.status == http.StatusForbidden && v.role != "" { // the token may have been revoked
		again, e := v.login(ctx, token)
		if e != nil {
			return e
		}
		if again != token {
			if a, err = v.send(ctx, http.MethodPost, path, again, in); err == nil && a.status != http.StatusForbidden {
				v.token.helped(ctx)
			}
		}
	}
	if err != nil {
		return err
	}
	return v.read(a, out)
}

// read returns the data of a response, or its error.
func (v *vault) read(a answer, out any) error {
	var said struct {
		Data   json.RawMessage
		Errors []string
	}
	if json.Unmarshal(a.body, &said) != nil {
		return v.nonsense(a)
	}
	if a.status == http.StatusOK && len(said.Data) > 0 && json.Unmarshal(said.Data, out) == nil {
		return nil
	}
	if words := strings.Join(said.Errors, ", "); words != "" || a.status == http.StatusForbidden || a.status == http.StatusNotFound {
		return v.refused(kindOf(a.status, words), a, words)
	}
	return v.nonsense(a)
}

// kindOf returns the kind of an error response. Responses with status 400 differ only in their text. Unknown errors
// count as temporary: a replica for disaster recovery rejects everything with such an error until it takes over, and a
// client must not be told that its object cannot be decrypted.
func kindOf(status int, words string) errs.Kind {
	switch {
	case status == http.StatusForbidden:
		return errs.AccessDenied
	case status == http.StatusNotFound:
		return errs.NotFound
	case status != http.StatusBadRequest:
		return errs.Unavailable
	}
	for _, known := range []struct {
		words string
		kind  errs.Kind
	}{
		{"key not found", errs.NotFound}, {"too old", errs.InvalidState}, {"invalid ciphertext", errs.Corrupt}, {"unable to decrypt", errs.Corrupt}, {"message authentication failed", errs.Corrupt},
		{"not supported", errs.InvalidState}, {"missing client token", errs.AccessDenied},
	} {
		if strings.Contains(words, known.words) {
			return known.kind
		}
	}
	return errs.Unavailable
}

// send sends a request to a path of the API. A standby that does not forward requests redirects them to the active
// node, which also needs the token.
func (v *vault) send(ctx context.Context, method, path, token string, in any) (answer, error) {
	prepare := func(r *http.Request, _ []byte) error {
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("X-Vault-Request", "true")
		if token != "" {
			r.Header.Set("X-Vault-Token", token)
		}
		if v.namespace != "" {
			r.Header.Set("X-Vault-Namespace", v.namespace)
		}
		return nil
	}
	a, err := v.ask(ctx, method, v.base+path, in, prepare)
	if err != nil || a.status != http.StatusTemporaryRedirect {
		return a, err
	}
	active, err := v.active(path, a.moved)
	if err != nil {
		return a, err
	}
	return v.ask(ctx, method, active, in, prepare)
}

// active checks the target of a standby's redirect. It must have the same path on another node, and must not change
// from https to http.
func (v *vault) active(path, to string) (string, error) {
	from, err := url.Parse(v.base + path)
	if err != nil {
		return "", err
	}
	u, err := url.Parse(to)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && (u.Scheme != "http" || from.Scheme != "http") || u.Path != from.Path {
		return "", errs.Newf(errs.Unavailable, "", v.name, "it redirects to %.200q, which is no active node: set api_addr there", to)
	}
	return to, nil
}
