package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"

	"cairn/s3api/routing"
	"cairn/storage/errs"
)

// Guard authorizes callers other than root: accounts, users and sessions whose policies allow cairn:* actions.
type Guard interface {
	// Allow returns the caller's account and name. Errors: *KeysError; AccessDenied names the missing permission.
	Allow(ctx context.Context, c Caller) (routing.Caller, error)
	// Root is called for each request with the root credentials, which need no permission.
	Root(ctx context.Context)
	// Delay is called before root's secret is compared. If the address has sent too many wrong ones, it waits, and then
	// returns Busy.
	Delay(ctx context.Context, accessKey, remote string) error
}

// Caller contains the credentials of a request and the action that it needs.
type Caller struct {
	AccessKey, SecretKey string
	Token                string // of a session; from the header X-Amz-Security-Token
	Remote               string // address and port
	UserAgent            string
	Secure               bool   // the request used TLS
	Action               string // "cairn:GetStatus"
	Bucket               string // that the request concerns; "": the whole store
	Reveals              Disclosure
}

// KeysError reports credentials that belong to no user or account.
type KeysError struct{}

func (*KeysError) Error() string {
	return "the root access key and secret key are needed, or those of a user whose policies allow it (HTTP Basic)"
}

// authorizer checks the credentials and permissions of requests.
type authorizer struct{ cfg Config }

// authorize admits root, and callers that are allowed to do the route's action.
func (a *authorizer) authorize(w http.ResponseWriter, r *http.Request, route *routing.Route) (*http.Request, routing.Caller) {
	if route.Access == routing.Public {
		return r, routing.Caller{}
	}
	who, err := a.allow(r, route)
	var keys *KeysError
	switch {
	case err == nil:
		return r.WithContext(context.WithValue(r.Context(), nameKey{}, who.User)), who
	case errors.As(err, &keys):
		w.Header().Set("WWW-Authenticate", `Basic realm="cairn"`)
		http.Error(w, errs.Message(err), http.StatusUnauthorized)
	default:
		statuses{errs.AccessDenied: http.StatusForbidden, errs.Busy: http.StatusTooManyRequests}.refuse(w, err)
	}
	return nil, who
}

// recheck returns an error if the caller of a running request would now be rejected. An outage ends no request.
func (a *authorizer) recheck(r *http.Request, route *routing.Route) error {
	ctx, cancel := context.WithCancel(context.Background()) // without the request's values, in which the guard notes the caller
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	_, err := a.allow(r.WithContext(ctx), route)
	if keys := (*KeysError)(nil); errors.As(err, &keys) || errs.Is(err, errs.AccessDenied) || errs.Is(err, errs.Busy) { // Busy hides whether the key is valid
		return errs.New(errs.AccessDenied, "", "", "the credentials are no longer accepted for this request")
	}
	return nil
}

// allow returns the caller, with the errors of Guard.Allow. It compares digests, so the response time reveals neither
// the length nor the content of a secret.
func (a *authorizer) allow(r *http.Request, route *routing.Route) (routing.Caller, error) {
	user, password, ok := r.BasicAuth()
	token := r.Header.Get("X-Amz-Security-Token")
	var throttled error
	if ok && token == "" && user == a.cfg.AccessKey && a.cfg.Guard != nil {
		if throttled = a.cfg.Guard.Delay(r.Context(), user, r.RemoteAddr); throttled != nil && !errs.Is(throttled, errs.Busy) {
			return routing.Caller{}, throttled
		}
	}
	got, want := digest(user, password), digest(a.cfg.AccessKey, a.cfg.SecretKey)
	if ok && token == "" && a.cfg.SecretKey != "" && subtle.ConstantTimeCompare(got[:], want[:]) == 1 {
		if a.cfg.Guard != nil {
			a.cfg.Guard.Root(r.Context())
		}
		return routing.Caller{Account: "root", User: "root"}, nil // not the account's ID, so that its users cannot use up root's share
	}
	if !ok || user == "" || a.cfg.Guard == nil {
		return routing.Caller{}, &KeysError{}
	}
	c := Caller{AccessKey: user, SecretKey: password, Token: token, Remote: r.RemoteAddr, UserAgent: r.UserAgent(), Secure: r.TLS != nil, Action: route.Action}
	c.Reveals, _ = Revealed(route.Pattern, route.Action, r.URL.Query())
	if route.Resource == routing.Bucket {
		c.Bucket = r.URL.Query().Get("bucket")
	}
	who, err := a.cfg.Guard.Allow(r.Context(), c) // counts a wrong secret
	return who, cmp.Or(throttled, err)
}

// nameKey is the key of the caller's name in a request's context.
type nameKey struct{}

// CallerName returns the name of the user whose request a handler serves.
func CallerName(ctx context.Context) string {
	name, _ := ctx.Value(nameKey{}).(string)
	return name
}

func digest(user, password string) [sha256.Size]byte {
	u, p := sha256.Sum256([]byte(user)), sha256.Sum256([]byte(password))
	return sha256.Sum256(append(u[:], p[:]...))
}
