package keyservice

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/storage/base/errs"
)

// token is the current token for requests to a Vault.
type token struct {
	turn    *semaphore.Weighted // held during a login; it protects the other fields
	now     string
	expires time.Time // of an AppRole's token; zero: not known
	paused  time.Time // until then, a denied request alone causes no login
	failed  error     // the error of the last login, while logins are paused
}

// loginPause is how long an AppRole waits after a login that did not help. The service stores a token for every login,
// often for a month, and locks out clients that fail repeatedly.
const loginPause = time.Minute

// helped records that the last login was needed: its token works, and the previous one no longer did.
func (t *token) helped(ctx context.Context) {
	if t.turn.Acquire(ctx, 1) != nil {
		return // the pause ends by itself
	}
	defer t.turn.Release(1)
	t.paused = time.Time{}
}

// login returns the current token. An AppRole logs in if it has no token, if its token has expired, or if a request
// with it was denied and the last login was useful.
func (v *vault) login(ctx context.Context, denied string) (string, error) {
	t := &v.token
	if err := t.turn.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer t.turn.Release(1)
	now := time.Now()
	paused := now.Before(t.paused)
	switch expired := !t.expires.IsZero() && !now.Before(t.expires); {
	case v.role == "", t.now != "" && !expired && (t.now != denied || paused):
		return t.now, nil
	case paused && t.failed != nil:
		return "", t.failed
	}
	var auth struct {
		Token string `json:"client_token"`
		Lease int64  `json:"lease_duration"` // seconds
	}
	err := v.auth(ctx, "auth/approle/login", "", struct {
		Role   string `json:"role_id"`
		Secret string `json:"secret_id"`
	}{v.role, v.secret}, &auth)
	if err == nil && auth.Token == "" {
		err = errs.New(errs.Unavailable, "", v.name, "its response to a login has no token")
	}
	t.failed = nil
	if err != nil {
		if errs.Is(err, errs.AccessDenied) {
			t.failed, t.paused = err, now.Add(loginPause)
		}
		return "", err
	}
	if denied != "" {
		t.paused = now.Add(loginPause)
	}
	t.now, t.expires = auth.Token, time.Time{}
	if auth.Lease > 0 {
		t.expires = now.Add(time.Duration(auth.Lease) * time.Second)
	}
	return t.now, nil
}

// auth requests a token, or renews one. These responses have their contents in a different field than others.
func (v *vault) auth(ctx context.Context, path, token string, in, out any) error {
	a, err := v.send(ctx, http.MethodPost, path, token, in)
	if err != nil {
		return err
	}
	var said struct {
		Auth   json.RawMessage
		Errors []string
	}
	if json.Unmarshal(a.body, &said) != nil || a.status == http.StatusOK && json.Unmarshal(said.Auth, out) != nil {
		return v.nonsense(a)
	}
	if a.status == http.StatusOK {
		return nil
	}
	words := strings.Join(said.Errors, ", ")
	kind := kindOf(a.status, words)
	if a.status == http.StatusBadRequest && !strings.Contains(words, "replication") { // wrong credentials, and a token that cannot be renewed
		kind = errs.AccessDenied
	}
	return v.refused(kind, a, words)
}

// renewal contains the times of the checks of a token.
type renewal struct {
	turn    *semaphore.Weighted // held during a check; it protects the other fields
	next    time.Time           // time of the next check
	expires time.Time           // see Renew
}

const (
	lookMax  = time.Hour       // a token is checked at least this often, because it can be revoked
	soonEnds = 3 * time.Minute // a token with less time left is renewed, whatever its lifetime: the next check may be a minute away
)

// Renew implements kms.Renewer.
func (v *vault) Renew(ctx context.Context) (time.Time, error) {
	if v.role != "" {
		_, err := v.login(ctx, "")
		return time.Time{}, err
	}
	r := &v.renewal
	if err := r.turn.Acquire(ctx, 1); err != nil {
		return time.Time{}, err
	}
	defer r.turn.Release(1)
	now := time.Now()
	if now.Before(r.next) {
		return r.expires, nil
	}
	t, err := v.lookup(ctx)
	if err == nil && t.Renewable && t.Expires != nil && (t.isHalfOver() || t.left() < soonEnds) {
		var renewed struct{}
		if err = v.auth(ctx, "auth/token/renew-self", v.token.now, struct{}{}, &renewed); err == nil {
			t, err = v.lookup(ctx)
		}
	}
	if err != nil {
		r.next = time.Time{}
		return r.expires, err
	}
	r.next, r.expires = now.Add(lookMax), time.Time{}
	if t.Expires != nil {
		r.next = now.Add(min(lookMax, t.left()/10))
		if !t.Renewable || t.isHalfOver() { // it has reached its maximum lifetime, or cannot be renewed at all
			r.expires = now.Add(t.left())
		}
	}
	return r.expires, nil
}

// tokenState describes a token, as reported by Vault, with durations in seconds.
type tokenState struct {
	TTL       int64   `json:"ttl"`
	Created   int64   `json:"creation_ttl"`
	Period    int64   `json:"period"`
	Expires   *string `json:"expire_time"` // by the service's clock; nil: never
	Renewable bool    `json:"renewable"`
}

func (t *tokenState) left() time.Duration { return time.Duration(t.TTL) * time.Second }

// isHalfOver reports whether less than half of the time that a renewal adds is left.
func (t *tokenState) isHalfOver() bool { return 2*t.TTL < cmp.Or(t.Period, t.Created) }

func (v *vault) lookup(ctx context.Context) (t tokenState, err error) {
	a, err := v.send(ctx, http.MethodGet, "auth/token/lookup-self", v.token.now, nil)
	if err == nil {
		err = v.read(a, &t)
	}
	if errs.Is(err, errs.AccessDenied) {
		err = errs.New(errs.AccessDenied, "", v.name, "it rejects the token, which has expired or may not look itself up and renew itself: add the policy default to it")
	}
	return t, err
}
